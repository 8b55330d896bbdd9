//! Keeps records and queries from overflowing the stack or running forever.
//!
//! jaq parses, evaluates, prints and drops values by recursion, and has no limits. So a query runs within a [`Budget`]:
//! first a small one on the caller's stack, which is enough for almost every record, then a large one on a stack of its own.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

use corosensei::stack::DefaultStack;

use crate::{QueryError, raise};

/// How deeply arrays and objects may be nested, in a value and in a query.
pub const DEPTH_MAX: usize = 5_000;
/// How deeply a value may be nested to be parsed on the caller's stack.
pub(crate) const SMALL_DEPTH_MAX: usize = 64;
/// How many terms a query may evaluate for one record, and how many more for each byte of its value.
const STEPS_MAX: u64 = 5_000_000;
const STEPS_PER_BYTE: u64 = 50;
/// How many it may evaluate on the caller's stack.
const SMALL_STEPS_MAX: u64 = 2_000;
/// Sizes to try for the large stack. It takes address space, and memory only as far as it is used. A query can nest a
/// value once more with every step, and that value still has to be dropped.
const LARGE_STACK_BYTES: [usize; 2] = [1 << 30, 64 << 20];

thread_local! {
    /// Mapped for the first record that needs it.
    static LARGE_STACK: Cell<Option<DefaultStack>> = const { Cell::new(None) };
}

/// What one evaluation may use.
pub(crate) struct Budget {
    depth_max: usize,
    steps_left: Cell<u64>,
    stack_bytes_max: usize,
    stack_start: usize,
}

impl Budget {
    fn new(depth_max: usize, steps_max: u64, stack_bytes_max: usize) -> Self {
        Self { depth_max, steps_left: Cell::new(steps_max), stack_bytes_max, stack_start: stack_position() }
    }

    /// Counts one term, and abandons the evaluation where the budget is spent.
    pub(crate) fn step(&self) {
        let has_stack = stack_position().abs_diff(self.stack_start) <= self.stack_bytes_max;
        match self.steps_left.get().checked_sub(1) {
            Some(left) if has_stack => self.steps_left.set(left),
            _ => abandon(QueryError::Endless),
        }
    }

    /// Whether `json` may be parsed.
    pub(crate) fn admits(&self, json: &[u8]) -> bool {
        !is_deeper(json, self.depth_max)
    }

    pub(crate) fn depth_max(&self) -> usize {
        self.depth_max
    }

    /// Runs `work`, and catches the [`QueryError`] that it unwinds with.
    fn spend<T>(&self, work: impl Fn(&Self) -> Result<T, QueryError>) -> Result<T, QueryError> {
        catch_unwind(AssertUnwindSafe(|| work(self))).unwrap_or_else(|payload| match payload.downcast() {
            Ok(error) => Err(*error),
            Err(panic) => resume_unwind(panic),
        })
    }
}

/// Aborts the current evaluation. A query could catch jaq's own errors, so this unwinds the stack.
pub(crate) fn abandon(error: QueryError) -> ! {
    resume_unwind(Box::new(error))
}

/// Runs `work` with the small budget, and again with the large one if that is not enough. `was_long` says that the query has
/// exceeded the small budget for an earlier record. Changing stacks costs less than running twice.
pub(crate) fn within_budget<T>(
    value_bytes: usize,
    was_long: &AtomicBool,
    work: impl Fn(&Budget) -> Result<T, QueryError>,
) -> Result<T, QueryError> {
    if !was_long.load(Ordering::Relaxed) {
        match Budget::new(SMALL_DEPTH_MAX, SMALL_STEPS_MAX, 256 << 10).spend(&work) {
            Err(QueryError::TooDeep | QueryError::Endless) => {}
            outcome => return outcome,
        }
    }
    raise(was_long);
    let steps_max = STEPS_MAX + STEPS_PER_BYTE * value_bytes as u64;
    on_large_stack(|| Budget::new(DEPTH_MAX, steps_max, 32 << 20).spend(&work))?
}

/// Runs `work` in this thread, on a large stack.
pub(crate) fn on_large_stack<T>(work: impl FnOnce() -> T) -> Result<T, QueryError> {
    let map = || LARGE_STACK_BYTES.into_iter().find_map(|bytes| DefaultStack::new(bytes).ok());
    let mut stack = LARGE_STACK.take().or_else(map).ok_or(QueryError::NoStack)?;
    let result = corosensei::on_stack(&mut stack, work);
    LARGE_STACK.set(Some(stack));
    Ok(result)
}

#[inline(never)]
fn stack_position() -> usize {
    let local = 0u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

/// Whether more than `depth_max` brackets are open anywhere in `text`, outside of strings and of jaq's `#` comments.
pub fn is_deeper(text: &[u8], depth_max: usize) -> bool {
    if text.len() <= depth_max {
        return false;
    }
    let mut bytes = text.iter();
    let mut depth = 0usize;
    while let Some(byte) = bytes.next() {
        match byte {
            b'[' | b'{' | b'(' if depth == depth_max => return true,
            b'[' | b'{' | b'(' => depth += 1,
            b']' | b'}' | b')' => depth = depth.saturating_sub(1),
            b'#' => drop(bytes.find(|byte| **byte == b'\n')),
            b'"' => {
                while bytes.find(|byte| matches!(byte, b'"' | b'\\')) == Some(&b'\\') {
                    bytes.next();
                }
            }
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_brackets_outside_of_strings_and_comments_nest() {
        for deep in ["[[[1]]]", r#"{"a":[{"b":1}]}"#, r#"["\\",[["#, "[#\"\n[[", r#"["]]",[["#] {
            assert!(is_deeper(deep.as_bytes(), 2), "{deep}");
        }
        for flat in ["[[1],[2],[3]]", r#"["[[[["]"#, r#"["\"[[[["]"#, "[1] # [[["] {
            assert!(!is_deeper(flat.as_bytes(), 2), "{flat}");
        }
    }
}
