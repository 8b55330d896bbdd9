# Completes the name of a topic, group, cluster or setting. Fails if something else is expected at the cursor.
_klamm_names() {
    local line="${(j: :)words[1,CURRENT-1]} $QIPREFIX$IPREFIX$PREFIX" rest=" ${(j: :)words[CURRENT+1,-1]}"
    local program=$words[1] names expl
    whence -p -- $program > /dev/null || program=klamm
    # klamm expands the variables on the line itself, so that nothing on it is executed.
    names=$(
        names=$line$rest
        while [[ $names =~ '[$][{]?([A-Za-z_][A-Za-z0-9_]*)(.*)' ]]; do
            names=$match[2]
            export $match[1]
        done > /dev/null 2>&1
        command $program completions zsh --line "$line" --rest "$rest" 2> /dev/null < /dev/null
    ) || return 1
    if [[ $names == *= ]]; then
        _wanted names expl name compadd -S '' -- ${(f)names}
    else
        _wanted names expl name compadd -- ${(f)names}
    fi
    return 0
}
