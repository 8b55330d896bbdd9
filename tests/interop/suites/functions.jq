# Calls of every function that klamm's queries offer. The suite `functions` runs them in klamm and in jq 1.8.
#
# A line that begins with ">" has the inputs of the programs below it. A program must give jq's results for each input, or fail
# where jq fails. If it ends with "# listed: WORDS", it must differ, and docs/reference/conditions.md must have those words.

> null true false 0 -1 2.5 1.10 "" "aBö" " 12 " "12" "true" [] [3,1,2,1] ["b","a",null] [[1,[2]],[],[3]] {} {"b":1,"a":[2,{"c":null}]}
null, true, false, empty, not, type
error
error(null)
try error catch .
try error({a: 1}) catch .a
select(. != 1.1) | length
numbers | length # listed: The text of a number
utf8bytelength
tostring, "<\(.)>", @text, @text "<\(.)>"
tojson, @json, @json "<\(.)>", (tojson | fromjson)
fromjson
tonumber
toboolean
values, nulls, booleans, numbers, strings, arrays, objects, iterables, scalars
path(values, nulls, booleans, numbers, strings, arrays, objects, iterables, scalars, empty)
finites, normals
select(.), select(true, null, 1), path(select(type != "null"))
keys
keys_unsorted
has("a")
has(0), has(9)
in({"12": 1, "": 2})
in([0, 1])
contains(.)
contains("B")
contains([1]), contains([])
contains({a: [2]})
inside("xaBöx")
inside([1, 2, 3])
add
add(.[]?), add(empty)
any, all
any(. == 1), all(. != null)
any(.[]?; . == 2), all(.[]?; true, . != 2), any(empty; true), all(empty; false)
isempty(.[]?), isempty(1, error)
IN(1, 2.5, "12", null, []), IN(empty), IN(.)
IN(.[]?; 2, "a"), IN(.a?; .b?)
INDEX(tostring)
INDEX(.[]?; type)
flatten
flatten(1)
flatten(2)
iterables | flatten(0)
scalars | flatten(0) # listed: `flatten(0)`
arrays | flatten(-1) # listed: Negative counts
reverse
sort
sort_by(tostring, type)
group_by(type)
unique
unique_by(type)
min, max
min_by(tostring), max_by(tostring)
select(type != "object") | first, last, nth(1)
first(.[]?), last(.[]?), nth(1; .[]?), [limit(2; .[]?)], [limit(0; 1)], [skip(1; .[]?)]
limit(-1; 1, 2) # listed: Negative counts
nth(-1; 1, 2) # listed: Negative counts
map(tostring, 1)
map_values(tostring, 1), map_values(empty)
to_entries
with_entries(.key |= tostring + "x")
join("-")
join(null)
[.[]? | scalars] | join(1)
paths, [paths(type == "number")], [paths(true, true)]
.., recurse, path(..)
recurse(.[]?), recurse(.[]?; type != "null")
walk(if type == "number" then . + 1 end), walk(select(. != null)), walk(1, 2)
path(.a[1].c)
getpath(["a", 1, "c"])
path(getpath(["a", 0])), (getpath(["x", "y"]) = 1)
setpath(["a", 0]; 5)
setpath([]; 5)
delpaths([["a", 0], ["b"]])
select(type != "object") | delpaths([[0], [2]])
del(.a[0], .b)
del(.. | nulls)
pick(.a[1].c, .x)
.[1:], .[:-1], .[1:2], .[null:null], .[0.5:1.5]
.[1:]?
.a[1:], .x[0:80]
select(type != "string") | del(.[1:2])
strings | del(.[1:2]), .[1:] = "x" # listed: Assigning to or deleting a slice of a string
del(.x[1:]), del(.a[1:])
path(.[1:])
select(type != "string") | .[1:] = [9]
.a?, ."a"?, .["a"]?, .[]?
objects | .[0] # listed: A number as the index of an object
{a, "b", "c d": 1, "\(1)": 2}
{a: (1, 2), b: (3, 4), a2: .}
"\(1, 2) \(3, 4)" # listed: Several results
select(type != "object") | . as [$a, $b] | [$a, $b]
. // "default"
. + ., . == ., . < 1, . >= "a"
. - .
reduce .[]? as $item (0; . + 1), [foreach .[]? as $item (0; . + 1; [$item, .])]
label $out | 1, break $out, 2
ascii_downcase, ascii_upcase
explode
trim, ltrim, rtrim
ltrimstr("a"), rtrimstr("ö"), trimstr(" ")
startswith("a"), endswith("ö")
split("B"), split("")
select(type != "object") | indices(1), index(1), rindex(1)
indices("B"), index("ö"), rindex("2")
arrays, strings | indices([1, 2])
nulls, objects | indices([1, 2]) # listed: A number as the index of an object
@html
@uri
@base64, (@base64 | @base64d)
@sh
@csv
@tsv
abs
isnan
isinfinite
isfinite
isnormal
floor
debug, debug("note"), stderr

> "ok \ude42" {"a":["\udc00\u0041"]}
., length, tojson, .a?

> [1,"a\"b,c\t\\\n'<&>",null,true,2.50]
@csv, @tsv, @sh, @html, @uri, @sh "echo \(.[1])"

> "eyJzdWIiOiIxIn0" "YQ" "YQ=" "YQ==" "YQ====" "YQ==\n" "YR==" "YWI" "YWJj" "" "Y" "%%%%"
@base64d

> "a%20b%C3%B6" "a+b"
@urid
> "%zz" "%"
@urid # listed: bad escapes in `@urid`

> [97,246,128578] [] ["a"]
implode
> [-1] [1114112] [97.5]
implode # listed: `implode`

> [{"key":"a","value":1},{"Key":"b","Value":2},{"name":"c"},{"Name":"a","value":false}] [] [{"key":1}] [{"value":1}] [null] [1]
from_entries

> [[1,2],[3],[]] [[1,2],[3,4]] []
transpose
combinations
combinations(2)

> [1,3,5] []
bsearch(3), bsearch(4), bsearch(0)

> 0 3 -2
[range(.)], [range(1; .)], [range(0; 10; .)], [range(0; -5; .)]
[limit(3; repeat(. + 1))]
[while(. < 5; . + 2)], until(. > 4; . + 2)

> "test 12 Größe, time-out 345" "" "ab" 5
test("\\d+"), test("GRÖ"; "i"), test("t e"; "x")
match("(?<n>\\d)(\\d)"), match("\\d+"; "g")
capture("(?<word>\\w+) (?<number>\\d+)(?<none>x)?"), capture("(?<d>\\d)"; "g")
scan("\\d+"), scan("(\\w)(\\d)?"), scan("T"; "i")
split(", *"; null), splits("\\s"), splits("T"; "i")
sub("(?<n>\\d+)"; "<\(.n)>"), sub("T"; "_"; "i"), gsub("\\s"; ""), gsub("T"; "_"; "i"), gsub("^"; ">")
gsub(""; "-") # listed: An empty match
strings | gsub("[ab]"; "1", "2") # listed: Several results

> 1772323200500 253402300799
todate # listed: A time after 30 December 9999
> [2026,2,0,0,0,0,0,0] [2026,2,1]
mktime # listed: A broken-down time
> -0.5
todate, gmtime # listed: A fraction of a second before 1970
> 1772323200 1772323200.5 0 -2 "x"
todate, todateiso8601
gmtime
localtime
gmtime | todate
strftime("%A %d %B %Y %j %H:%M:%S %z %e %I %p %a %b %y %u %w %F %T %D %%"), strflocaltime("%F %T")
numbers | select(. >= 0) | floor | gmtime | mktime
numbers | gmtime | mktime # listed: `fromdate`, `mktime`
numbers | strftime("%c %x %Z") # listed: `%c`, `%x` or `%Z`

> "2026-03-01T00:00:00Z" "1 March" 5
fromdate, fromdateiso8601
strptime("%Y-%m-%dT%H:%M:%SZ")
> "2026-03-01T00:00:00.5Z" "2026-03-01T01:00:00+01:00"
fromdate # listed: `fromdate`, `mktime`
> "01.03.2026"
strptime("%d.%m.%Y") | todate

> null
now | . > 1772323200
env.PATH | type
nan, infinite, -infinite, (nan | isnan), (infinite | isinfinite), (nan | tostring), ([nan] | sort), nan < nan
[1.5, 2.5] | add | "total \(.)", tostring, @text, @html, @uri, @sh, @base64, ([.] | join(","))
4 | sqrt | tostring
[1, 2, 3][4 | sqrt] # listed: An array index
def null: 3; "abcdef"[1:]
1234567890123.4567 | IN(1234567890123.4568)
[1234567890123.4567, 1234567890123.4568] | unique # listed: `sort`, `unique`
0 * -1 # listed: `-0`
"\"ok \\ude42\"" | fromjson
1e17 + 0, 0.001 + 0, 1e21 + 0, 1e16 + 0, 0.1 + 0.2
1e-7 + 0, 0.00001 + 0 # listed: The text of a number

# Results of the mathematical functions may differ in their last digits, so they are compared rounded.
> 0.5 1 2.5 -2.5 3.5 6 -1.25 "x"
floor, ceil, round, trunc, rint, fabs
nearbyint
logb, significand, frexp, modf
acos, acosh, asin, asinh, atan, atanh, cbrt, cos, cosh, erf | . * 1e9 | round
erfc, exp, exp10, exp2, expm1, j0, j1, lgamma, log, log10 | . * 1e9 | round
log1p, log2, sin, sinh, sqrt, tan, tanh, tgamma, y0, y1 | . * 1e9 | round
atan2(.; 2), hypot(.; 2), pow(2; .), jn(2; .), yn(2; .) | . * 1e9 | round
copysign(.; -1), drem(.; 2), remainder(.; 2), fdim(.; 1), fmax(.; 1), fmin(.; 1), fmod(.; 2), fma(.; 2; 1)
ldexp(.; 2), scalb(.; 2), scalbln(.; 2), nextafter(.; 9), nexttoward(.; 9)
gamma # listed: `gamma`

# jq has none of these.
> "a&lt;'"
isboolean, isnumber, isstring, isarray, isobject # listed: jaq's additional functions
tobytes, totype(isstring; 1), @htmld # listed: jaq's additional functions
escape_sh, escape_html, unescape_html, encode_uri, decode_uri, (encode_base64 | decode_base64) # listed: jaq's additional functions
(matches("a"; "")[] | capture_of_match), scan_("a"; ""), split_("a"; ""), split_matches("a"; "") # listed: jaq's additional functions
[2, 1] | key_values, path_value(.[0]), min_by_or_empty(.), max_by_or_empty(.) # listed: jaq's additional functions
debug_empty, stderr_empty, (try error_empty catch 1), (8 | ilogb, pow10) # listed: jaq's additional functions
