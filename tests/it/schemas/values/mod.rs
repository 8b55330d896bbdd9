//! Values with schemas: through `produce` and `consume`, and under changes that count as compatible.

mod commands;
mod compatible;
mod unusual;
