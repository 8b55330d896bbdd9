# Finds the names of the topics, groups, clusters or settings at the cursor. Fails if something else is expected there.
function __fish_klamm_has_names
    set -l line (commandline -cp | string collect)
    set -l program (commandline -op)[1]
    command -q -- $program; or set program klamm
    # klamm expands the variables on the line itself, so that nothing on it is executed.
    set -l variables
    for name in (string match -ra -- '(?<=\$)[A-Za-z_]\w*' "$line")
        set -q $name; and set -a variables "$name=$$name"
    end
    set -g __fish_klamm_names (env $variables $program completions fish --line "$line" 2>/dev/null </dev/null)
end

complete -c klamm -n __fish_klamm_has_names -f -a '$__fish_klamm_names'
