# Where jaq's functions differ from jq's, or are missing. These come after jaq's definitions, and hide them.

# The text is from within a record, so it has the limits of a record.
def _fromjson: fromjson;
def fromjson:
  [limit(2; _check_depth | _fromjson)] as $values
  | if $values | length == 1 then $values[0] else error("\(tojson) is not one JSON value") end;

def tonumber:
  if isnumber then .
  elif isstring and _test("\\A[-+]?([0-9]+\\.?[0-9]*|\\.[0-9]+)([eE][-+]?[0-9]+)?\\z"; null) then _number
  elif . == "NaN" or . == "nan" then nan
  elif . == "Infinity" then infinite
  elif . == "-Infinity" then -infinite
  else error("cannot parse \(tojson) as a number") end;
def toboolean:
  if isboolean then . elif . == "true" or . == "false" then . == "true"
  else error("cannot parse \(tojson) as a boolean") end;

def test($pattern; $flags): _test($pattern; $flags);
def test($pattern): _test($pattern; null);
def scan($pattern; $flags):
  matches($pattern; "g" + $flags)[] | map(.string) | if length > 1 then .[1:] else .[0] end;
def scan($pattern): scan($pattern; null);

def _contains($part): contains($part);
def contains($part):
  if . == $part or (type == ($part | type) and type != "boolean") then _contains($part)
  else error("cannot check whether \(tojson) contains \($part | tojson)") end;
def inside($whole): . as $part | $whole | contains($part);

def _has($key): has($key);
def has($key):
  if . == null then false
  elif isobject and ($key | isstring) then _has($key)
  elif isarray and ($key | isnumber) then 0 <= $key and $key < length
  else error("cannot check whether \(tojson) has the key \($key | tojson)") end;
def in($whole): . as $key | $whole | has($key);

def _reverse: reverse;
def reverse: if length == 0 then [] else _reverse end;
def _flatten: flatten;
def flatten: [.[]] | _flatten;

def _indices($part): indices($part);
def indices($part): if . == null then null elif isobject then .[$part] else _indices($part) end;
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1];

def join($separator):
  [.[] | if . == null then "" elif isarray or isobject then error("cannot join \(tojson)") else tostring end]
  | reduce .[1:][] as $text (.[0] // ""; . + $separator + $text);

def from_entries:
  reduce .[] as $entry ({};
    ($entry | .key // .Key // .name // .Name) as $key
    | if $key | isstring | not then error("cannot use \($key | tojson) as a key") end
    | .[$key] = ($entry | if has("value") then .value else .Value end));

def trimstr($affix): ltrimstr($affix) | rtrimstr($affix);

def IN(candidates): . as $value | any(candidates; . == $value);
def IN(values; candidates): any(values; IN(candidates));
