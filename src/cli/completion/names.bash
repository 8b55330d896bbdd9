# Completes the name of a topic, group, cluster or setting. Fails if something else is expected at the cursor.
_klamm_names() {
    local line=${COMP_LINE-${COMP_WORDS[*]}} word=${2-${COMP_WORDS[COMP_CWORD]}} program=${COMP_WORDS[0]} endings ending
    local point=${COMP_POINT-${#line}} variable='[$][{]?([A-Za-z_][A-Za-z0-9_]*)(.*)'
    type -P -- "$program" > /dev/null || program=klamm
    endings=$(
        # klamm expands the variables on the line itself, so that nothing on it is executed.
        ending=$line
        while [[ $ending =~ $variable ]]; do
            ending=${BASH_REMATCH[2]}
            export "${BASH_REMATCH[1]}"
        done
        command "$program" completions bash --line "${line:0:point}" --rest "${line:point}" 2> /dev/null < /dev/null &&
            echo .
    ) || return 1
    COMPREPLY=()
    while IFS= read -r ending; do
        COMPREPLY+=("$word$ending")
    done < <(printf %s "${endings%.}")
    compopt +o default +o bashdefault 2> /dev/null
    [[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace 2> /dev/null
    return 0
}
