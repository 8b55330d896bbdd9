//! What `query` and `schemas` share of JSON: the scanner, and numbers that keep every digit.

mod decimal;
pub mod scan;

pub use decimal::{Decimal, DecimalRef};
