# Where jaq's functions differ from jq's, or are missing. These come after jaq's definitions, and hide them.

def tonumber: _tonumber;
def toboolean:
  if isboolean then . elif . == "true" or . == "false" then . == "true"
  else error("cannot parse \(tojson) as a boolean") end;

def test($pattern; $flags): _test($pattern; $flags);
def test($pattern): _test($pattern; null);
def scan($pattern; $flags):
  matches($pattern; "g" + $flags)[] | map(.string) | if length > 1 then .[1:] else .[0] end;
def scan($pattern): scan($pattern; null);

def contains($part): _check_containment($part) | _contains($part);
def inside($whole): . as $part | $whole | contains($part);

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

def with_entries(change): to_entries | map(change) | from_entries;

def trimstr($affix): ltrimstr($affix) | rtrimstr($affix);

def IN(candidates): . as $value | any(candidates; . == $value);
def IN(values; candidates): any(values; IN(candidates));

def INDEX(rows; key): reduce rows as $row ({}; .[$row | key | tostring] = $row);
def INDEX(key): INDEX(.[]; key);

def _update(paths; change): _modify([path(paths)]; change);
def _assign(paths; $new): _update(paths; $new);
def _update_add(paths; $operand): _update(paths; _add($operand; .));
def _update_sub(paths; $operand): _update(paths; _sub($operand; .));
def _update_mul(paths; $operand): _update(paths; _mul($operand; .));
def _update_div(paths; $operand): _update(paths; _div($operand; .));
def _update_rem(paths; $operand): _update(paths; _rem($operand; .));
def _update_alt(paths; $default): _update(paths; . // $default);
def setpath($path; $new): _modify([$path]; $new);
def delpaths($paths): _delete($paths);
def del(paths): _delete([path(paths)]);
def pick(paths): reduce path_value(paths) as [$path, $found] (null; setpath($path; $found));

def _key: if isstring then . else error("cannot use \(tojson) as the key of an object") end;
def tojson: _tojson;
def @json: _tojson;
def _tostring: tostring;
def tostring: if isarray or isobject then _tojson else _tostring end;

def @csv: _csv;
def @tsv: _tsv;
