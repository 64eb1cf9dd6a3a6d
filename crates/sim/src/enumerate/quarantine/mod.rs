//! Crash enumeration for quarantines. They need a damaged store, which the numbered workloads do not have.

mod tests;
