//! The journal of a log directory: when a broker uses and removes it, what it writes there, and what every command makes of it after
//! a power failure. That includes torn ends, damage, and a log that another program has continued.
//!
//! The power failures at each call are in `power_cuts`. The simulated cluster, the model test, and the interop suites `chaos` and
//! `power_failures` cover clusters, generated histories and real file systems.

mod broker;
mod crashed;
mod damage;
mod others;
mod readers;
