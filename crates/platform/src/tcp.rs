//! What the kernel knows about the input of a TCP socket.

use std::os::fd::AsFd;
use std::time::Duration;

/// The state of a socket's input. The fallback says that it is new, and continues.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct TcpInput {
    /// The time since its last byte has arrived, to a tick of the kernel's clock.
    pub age: Duration,
    /// Whether the peer has closed its sending side.
    pub has_ended: bool,
}

impl TcpInput {
    /// Asks the kernel.
    pub fn of(socket: &impl AsFd) -> Self {
        #[cfg(target_os = "linux")]
        if crate::USES_LINUX {
            use nix::{getsockopt_impl, libc, sockopt_impl};

            /// The position of `tcpi_last_data_recv` in `struct tcp_info`, in words. The first byte is the state.
            const LAST_DATA_RECEIVED: usize = 13;
            const ESTABLISHED: u8 = 1;
            sockopt_impl!(
                TcpInfo,
                GetOnly,
                libc::IPPROTO_TCP,
                libc::TCP_INFO,
                [u32; LAST_DATA_RECEIVED + 1]
            );

            if let Ok([head, .., age]) = nix::sys::socket::getsockopt(socket, TcpInfo) {
                let [state, ..] = head.to_ne_bytes();
                return Self {
                    age: Duration::from_millis(age.into()),
                    has_ended: state != ESTABLISHED,
                };
            }
        }
        Self::default()
    }
}
