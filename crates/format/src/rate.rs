//! Data rates in the decimal bit units of network links.

/// A rate such as `50 Mbit/s` or `1.5 kbit/s`, with at most one decimal.
pub fn bit_rate(bytes_per_second: u64) -> String {
    let mut tenths = u128::from(bytes_per_second) * 80;
    let mut prefix = "";
    for larger in ["k", "M", "G", "T"] {
        if tenths < 10_000 {
            break;
        }
        tenths = (tenths + 500) / 1_000;
        prefix = larger;
    }
    match tenths % 10 {
        0 => format!("{} {prefix}bit/s", tenths / 10),
        decimal => format!("{}.{decimal} {prefix}bit/s", tenths / 10),
    }
}
