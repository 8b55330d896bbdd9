# Where jaq's functions differ from jq's, or are missing. These come after jaq's definitions, and hide them.

def toboolean:
  if isboolean then . elif . == "true" or . == "false" then . == "true"
  else error("cannot parse \(tojson) as a boolean") end;

# jaq would log the input, which a program may be there to mask.
def stderr_empty: empty;
def stderr: .;

def test($pattern; $flags): _test($pattern; $flags);
def test($pattern): _test($pattern; null);
def scan($pattern; $flags): _scan($pattern; "g" + $flags)[];
def scan($pattern): scan($pattern; null);
def capture($pattern; $flags): _capture($pattern; $flags)[];
def capture($pattern): capture($pattern; null);
def sub($pattern; replacement; $flags):
  reduce _pieces_and_captures($pattern; $flags)[] as $part (""; . + ($part | if isobject then replacement end));
def sub($pattern; replacement): sub($pattern; replacement; null);
def gsub($pattern; replacement; $flags): sub($pattern; replacement; "g" + $flags);
def gsub($pattern; replacement): sub($pattern; replacement; "g");

def contains($part): _check_containment($part) | _contains($part);
def inside($whole): . as $part | $whole | contains($part);

def _reverse: reverse;
def reverse: if length == 0 then [] else _reverse end;
def flatten: flatten(infinite);

def _indices($part): indices($part);
def indices($part): if . == null then null elif isobject then .[$part] else _indices($part) end;
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1];

def recurse: _recurse;
def map_values(change): .[] |= first(change);

def nearbyint: rint;

def trimstr($affix): ltrimstr($affix) | rtrimstr($affix);

def IN(values; candidates): any(_eq(candidates; values); .);
def IN(candidates): IN(candidates; .);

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
def _sliceable: if isobject then error("cannot slice \(tojson)") end;

def todateiso8601:
  if isnumber and . > 253402300799 then error("\(.) seconds are after the year 9999; divide milliseconds by 1000") end
  | strftime("%Y-%m-%dT%H:%M:%SZ");
def todate: todateiso8601;

def @sh: [if isarray then .[] end | if . >= "" then "'\(escape_sh)'" else tostring end] | join(" ");
