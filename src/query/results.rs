//! All results of a query for a record, for `--jq`, `--columns` and `count --by`.

use jaq_json::Val;

use crate::fast_path::{FastPath, Members, Scalar};
use crate::print::PrintedList;
use crate::variables::Variable;
use crate::{
    BUFFER, Found, Input, LineFormat, Misorder, Mixing, Outcome, Printed, Query, QueryError, Results,
    message, outcome, print,
};

/// The results of one evaluation, which may be repeated on another stack and so cannot pass them on as they come.
#[derive(Default)]
struct Collected {
    results: PrintedList,
    error: Option<String>,
}

/// The message of a query's error. Or else what may have made its results wrong.
pub(crate) type Evaluated = Result<Option<Misorder>, String>;

impl Collected {
    fn pass_on(self, mixing: Mixing, each: &mut impl FnMut(Printed<'_>)) -> Evaluated {
        if let Some(error) = self.error {
            return Err(error);
        }
        self.results.pass_on(each);
        Ok(mixing.misorder)
    }
}

fn collect<const KEEPS_BYTES: bool>(results: Results<'_>) -> Collected {
    let mut list = PrintedList::default();
    for result in results {
        list.bytes.reserve(print::TEXT_BYTES_EXPECTED);
        match result {
            Ok(Val::TStr(text) | Val::BStr(text)) => list.push(Printed::String(&text)),
            Ok(other) => {
                let write = if KEEPS_BYTES { print::exact_json } else { print::json };
                write(&other, &mut list.bytes);
                list.end_json();
            }
            Err(error) => return Collected { results: list, error: Some(message(error)) },
        }
    }
    Collected { results: list, error: None }
}

impl Query {
    /// Whether the query uses more of a record than the variables.
    pub fn reads_value(&self) -> bool {
        self.fast_path.as_ref().is_none_or(|fast_path| !fast_path.names().is_empty())
    }

    /// Whether it mentions `$key`.
    pub fn reads_key(&self) -> bool {
        self.compiled.variables.contains(&Variable::Key)
    }

    /// Whether it mentions `$type`.
    pub fn reads_type(&self) -> bool {
        self.compiled.variables.contains(&Variable::Type)
    }

    /// Like [`Self::find_in_record`], by the format of the topic's lines if it has one. A line that does not fit has no fields.
    pub fn find_in_value(&self, input: &Input<'_>) -> Result<Found, QueryError> {
        let Some((lines, line)) = input.origin.lines.zip(input.value) else {
            return self.find_in_record(input);
        };
        let find = |json: &[u8]| self.find_unless_null(json, Some(input));
        match self.on_json(Some(lines), line, input.timestamp_ms.into(), find) {
            Err(QueryError::Misfit) => Ok(Ok(None)),
            found => found,
        }
    }

    /// Calls `each` with every result. A tombstone's value is null. If the query raises an error, there is no call, and
    /// the inner result has its message.
    #[inline]
    pub fn each(
        &self,
        input: &Input<'_>,
        mut each: impl FnMut(Printed<'_>),
    ) -> Result<Evaluated, QueryError> {
        if let Some(number) = self.only_variable.and_then(|variable| input.number(variable)) {
            each(Printed::Json(itoa::Buffer::new().format(number).as_bytes()));
            return Ok(Ok(None));
        }
        if !self.reads_value() {
            return self.each_of(b"{}", input, &mut each);
        }
        let lines = self.lines_of(&input.origin);
        match input.value {
            Some(line) if self.field_of(lines, line, input.timestamp_ms, &mut each) => Ok(Ok(None)),
            Some(value) if let (Some(with_numbers), None) = (input.with_numbers, lines) => {
                let variables = |variable| input.variable(variable, self.keeps_bytes);
                let (collected, mixing) =
                    self.run_either(with_numbers, value, variables, self.collector(), |it| {
                        it.error.is_some()
                    })?;
                Ok(collected.pass_on(mixing, &mut each))
            }
            Some(value) => self.on_json(lines, value, input.timestamp_ms.into(), |json| {
                self.each_of(json, input, &mut each)
            }),
            None => self.each_of(b"null", input, &mut each),
        }
    }

    /// The short way for a query that is just one field of a line. Returns false if the general way is needed.
    #[inline]
    fn field_of(
        &self,
        lines: Option<&LineFormat>,
        line: &[u8],
        now_ms: i64,
        each: &mut impl FnMut(Printed<'_>),
    ) -> bool {
        let Some(format) = lines else { return false };
        let Some(name) = self.fast_path.as_deref().and_then(FastPath::only_member) else { return false };
        BUFFER.with_borrow_mut(|json| {
            format.write_field(line, now_ms.into(), name, json)
                && (self.keeps_bytes || str::from_utf8(json).is_ok())
                && Scalar::of(json).and_then(Scalar::printed).map(each).is_some()
        })
    }

    #[inline]
    fn each_of(
        &self,
        json: &[u8],
        input: &Input<'_>,
        each: &mut impl FnMut(Printed<'_>),
    ) -> Result<Evaluated, QueryError> {
        if self.program.as_ref().is_some_and(|program| program.run(json, &Some(input), each).is_some()) {
            return Ok(Ok(None));
        }
        if self.selection.as_ref().is_some_and(|condition| condition.rejects(json, input, self.keeps_bytes)) {
            return Ok(Ok(None));
        }
        self.each_of_scanned(json, self.scan(json).as_ref(), input, each)
    }

    #[inline]
    pub(crate) fn each_of_scanned(
        &self,
        json: &[u8],
        scanned: Option<&(&FastPath, Members<'_>)>,
        input: &Input<'_>,
        each: &mut impl FnMut(Printed<'_>),
    ) -> Result<Evaluated, QueryError> {
        if scanned.is_some_and(|(fast_path, members)| fast_path.print(members, &Some(input), each).is_some())
        {
            return Ok(Ok(None));
        }
        let (collected, mixing) =
            self.run(json, scanned, |it| input.variable(it, self.keeps_bytes), self.collector())?;
        Ok(collected.pass_on(mixing, each))
    }

    fn collector(&self) -> fn(Results<'_>) -> Collected {
        if self.keeps_bytes { collect::<true> } else { collect::<false> }
    }

    /// Whether the members that this condition names prove that it has neither a true result nor an error. `select` repeats
    /// a record for each true result and reports errors, so the whole query must run in any other case.
    fn rejects(&self, json: &[u8], input: &Input<'_>, keeps_bytes: bool) -> bool {
        let Some(scanned) = self.scan(json) else { return false };
        let judged = self.run(json, Some(&scanned), |it| input.variable(it, keeps_bytes), outcome);
        matches!(judged, Ok((Outcome::Rejected, Mixing { misorder: None, .. })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Origin;

    fn lines(query: &str, value: &str) -> Result<String, String> {
        let value = Some(value.as_bytes());
        let input = Input {
            topic: "t",
            partition: 3,
            offset: 7,
            timestamp_ms: 0,
            key: Some(b"k"),
            value,
            with_numbers: None,
            headers: &[],
            origin: Origin { stored_bytes: 40, value_type: Some("shop.Order"), ..Origin::default() },
        };
        let mut lines = Vec::new();
        let each = |result: Printed<'_>| lines.push(String::from_utf8_lossy(result.bytes()).into_owned());
        Query::compile(query)?.each(&input, each).map_err(|error| error.to_string())??;
        Ok(lines.join("|"))
    }

    #[test]
    fn results_are_printed_as_jq_prints_them_raw_and_compact() {
        let value = r#"{"a":"x \"y\"\t","n":12.50,"list":[1, null, {"b": true}]}"#;
        for (query, expected) in [
            (".n, .missing, .list[]", r#"12.50|null|1|null|{"b":true}"#),
            ("[.a, .n, null, true] | @csv", "\"x \"\"y\"\"\t\",12.50,,true"),
            ("[.a, .n] | @tsv", "x \"y\"\\t\t12.50"),
            (r#".n * 2, "\(.n * 2)", [4 | sqrt, nan], 1 / 4"#, "25|25|[2,null]|0.25"),
            ("empty", ""),
            (r#".n | IN(1, 12.5), ([{id: 1}] | INDEX(.id))"#, r#"true|{"1":{"id":1}}"#),
        ] {
            assert_eq!(lines(query, value).as_deref(), Ok(expected), "{query}");
        }
        assert!(lines(".list | @csv", value).unwrap_err().contains("not valid in a row"));
    }

    #[test]
    fn assignment_and_deletion_give_the_results_of_jq() {
        let value = r#"{"a":1,"tags":["x","y","z"],"b":2,"c":3}"#;
        for (query, expected) in [
            (
                r#".m.host = "h" | .n.o += 1 | .l[1] //= 0 | {m, n, l}"#,
                r#"{"m":{"host":"h"},"n":{"o":1},"l":[null,0]}"#,
            ),
            ("del(.a, .tags[0, 1], .no.such)", r#"{"tags":["z"],"b":2,"c":3}"#),
            ("pick(.tags[1], .no)", r#"{"tags":[null,"y"],"no":null}"#),
            (
                r#".tags | (.[] |= select(. == "y")), del(.[-1], .[:2][0]), (.[1:] = [0])"#,
                r#"["y"]|["y"]|["x",0]"#,
            ),
            (r#"(.a, .b) = (7, 8) | .a + .b"#, "14|16"),
            (r#"delpaths([["tags"], ["a"]]) | setpath(["d", 0]; 1)"#, r#"{"b":2,"c":3,"d":[1]}"#),
            (
                r#"[nan, ("{1:2}" | fromjson), ("a" | tobytes)] | ., tojson"#,
                r#"[null,{"1":2},"a"]|[null,{"1":2},"a"]"#,
            ),
        ] {
            assert_eq!(lines(query, value).as_deref(), Ok(expected), "{query}");
        }
        for query in ["{(.a): 1}", ".[0] = 1", ".tags[-9] = 1", ".tags[1e9] = 1", "setpath([range(9999)]; 1)"]
        {
            assert!(lines(query, value).is_err(), "{query}");
        }
    }

    #[test]
    fn everyday_programs_give_the_results_of_jq() {
        let value = r#"{"ms":1772323200500,"to":"a","cc":"b","list":[],"none":null,"cut":"ok \ud83d"}"#;
        for (query, expected) in [
            (r#".ms / 1000 | todate, (gmtime | todateiso8601)"#, "2026-03-01T00:00:00Z|2026-03-01T00:00:00Z"),
            ("IN(.from; .to, .cc), IN(.to; .list[], .to)", "false|true"),
            ("1234567890123.4567 | IN(1234567890123.4568)", "false"),
            (".list | flatten(1), ([.] | flatten(2))", "[]|[]"),
            (".error.message[0:80], (del(.none[1:]) | has(\"none\"))", "null|true"),
            (r#""eyJzdWIiOiIxIn0" | @base64d"#, r#"{"sub":"1"}"#),
            (r#"[1.5, 2.5] | add | "total \(.)", tostring"#, "total 4|4"),
            (".cut, {cut}, length", "ok \u{fffd}|{\"cut\":\"ok \u{fffd}\"}|6"),
        ] {
            assert_eq!(lines(query, value).as_deref(), Ok(expected), "{query}");
        }
        assert!(lines(".[1:]", value).unwrap_err().contains("cannot slice"));
    }

    #[test]
    fn a_query_of_variables_alone_takes_any_value() {
        assert_eq!(lines("$key, $partition + $offset", "plain text").as_deref(), Ok("k|10"));
        assert_eq!(lines("$size", "").as_deref(), Ok("40"));
        assert_eq!(lines("$producer", "").as_deref(), Ok("null"));
        assert_eq!(lines("{$type, $size}", "{}").as_deref(), Ok(r#"{"type":"shop.Order","size":40}"#));
        assert_eq!(lines("$key, .a", "plain text"), Err("it is not JSON".to_owned()));
    }
}
