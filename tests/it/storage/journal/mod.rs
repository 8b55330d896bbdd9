//! The journal of a log directory: what a broker writes to it, and what every command makes of it after a power failure.
//!
//! The power failures at each call are in `power_cuts`.

mod broker;
mod crashed;
mod damage;
mod others;
mod readers;
