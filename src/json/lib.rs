//! JSON without building values: a scanner, writing text, and numbers that keep every digit.

mod decimal;
pub mod scan;
mod sum;
mod write;

pub use decimal::{Decimal, DecimalRef};
pub use sum::Sum;
pub use write::{is_plain_number, write_bytes, write_string};
