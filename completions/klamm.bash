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

_klamm() {
    _klamm_names "$@" && return 0
    local i cur prev opts cmd
    COMPREPLY=()
    if [[ "${BASH_VERSINFO[0]}" -ge 4 ]]; then
        cur="$2"
    else
        cur="${COMP_WORDS[COMP_CWORD]}"
    fi
    prev="$3"
    cmd=""
    opts=""

    for i in "${COMP_WORDS[@]:0:COMP_CWORD}"
    do
        case "${cmd},${i}" in
            ",$1")
                cmd="klamm"
                ;;
            klamm,acls)
                cmd="klamm__subcmd__acls"
                ;;
            klamm,audit)
                cmd="klamm__subcmd__audit"
                ;;
            klamm,backup)
                cmd="klamm__subcmd__backup"
                ;;
            klamm,bench)
                cmd="klamm__subcmd__bench"
                ;;
            klamm,check)
                cmd="klamm__subcmd__check"
                ;;
            klamm,cluster)
                cmd="klamm__subcmd__cluster"
                ;;
            klamm,completions)
                cmd="klamm__subcmd__completions"
                ;;
            klamm,configs)
                cmd="klamm__subcmd__configs"
                ;;
            klamm,consume)
                cmd="klamm__subcmd__consume"
                ;;
            klamm,count)
                cmd="klamm__subcmd__count"
                ;;
            klamm,dump-segment)
                cmd="klamm__subcmd__dump__subcmd__segment"
                ;;
            klamm,erase)
                cmd="klamm__subcmd__erase"
                ;;
            klamm,get)
                cmd="klamm__subcmd__get"
                ;;
            klamm,groups)
                cmd="klamm__subcmd__groups"
                ;;
            klamm,log-dirs)
                cmd="klamm__subcmd__log__subcmd__dirs"
                ;;
            klamm,man)
                cmd="klamm__subcmd__man"
                ;;
            klamm,metrics)
                cmd="klamm__subcmd__metrics"
                ;;
            klamm,mirror)
                cmd="klamm__subcmd__mirror"
                ;;
            klamm,offsets)
                cmd="klamm__subcmd__offsets"
                ;;
            klamm,pipe)
                cmd="klamm__subcmd__pipe"
                ;;
            klamm,produce)
                cmd="klamm__subcmd__produce"
                ;;
            klamm,quotas)
                cmd="klamm__subcmd__quotas"
                ;;
            klamm,reassign)
                cmd="klamm__subcmd__reassign"
                ;;
            klamm,registry)
                cmd="klamm__subcmd__registry"
                ;;
            klamm,restore)
                cmd="klamm__subcmd__restore"
                ;;
            klamm,schemas)
                cmd="klamm__subcmd__schemas"
                ;;
            klamm,serve)
                cmd="klamm__subcmd__serve"
                ;;
            klamm,tail)
                cmd="klamm__subcmd__tail"
                ;;
            klamm,tier)
                cmd="klamm__subcmd__tier"
                ;;
            klamm,top)
                cmd="klamm__subcmd__top"
                ;;
            klamm,topics)
                cmd="klamm__subcmd__topics"
                ;;
            klamm,transactions)
                cmd="klamm__subcmd__transactions"
                ;;
            klamm,users)
                cmd="klamm__subcmd__users"
                ;;
            klamm,verify)
                cmd="klamm__subcmd__verify"
                ;;
            klamm,work)
                cmd="klamm__subcmd__work"
                ;;
            klamm__subcmd__acls,allow)
                cmd="klamm__subcmd__acls__subcmd__allow"
                ;;
            klamm__subcmd__acls,can)
                cmd="klamm__subcmd__acls__subcmd__can"
                ;;
            klamm__subcmd__acls,deny)
                cmd="klamm__subcmd__acls__subcmd__deny"
                ;;
            klamm__subcmd__acls,list)
                cmd="klamm__subcmd__acls__subcmd__list"
                ;;
            klamm__subcmd__acls,of)
                cmd="klamm__subcmd__acls__subcmd__of"
                ;;
            klamm__subcmd__acls,revoke)
                cmd="klamm__subcmd__acls__subcmd__revoke"
                ;;
            klamm__subcmd__bench,connect)
                cmd="klamm__subcmd__bench__subcmd__connect"
                ;;
            klamm__subcmd__bench,consume)
                cmd="klamm__subcmd__bench__subcmd__consume"
                ;;
            klamm__subcmd__bench,latency)
                cmd="klamm__subcmd__bench__subcmd__latency"
                ;;
            klamm__subcmd__bench,produce)
                cmd="klamm__subcmd__bench__subcmd__produce"
                ;;
            klamm__subcmd__bench,share)
                cmd="klamm__subcmd__bench__subcmd__share"
                ;;
            klamm__subcmd__bench,transactions)
                cmd="klamm__subcmd__bench__subcmd__transactions"
                ;;
            klamm__subcmd__cluster,add-voter)
                cmd="klamm__subcmd__cluster__subcmd__add__subcmd__voter"
                ;;
            klamm__subcmd__cluster,elect-leaders)
                cmd="klamm__subcmd__cluster__subcmd__elect__subcmd__leaders"
                ;;
            klamm__subcmd__cluster,features)
                cmd="klamm__subcmd__cluster__subcmd__features"
                ;;
            klamm__subcmd__cluster,id)
                cmd="klamm__subcmd__cluster__subcmd__id"
                ;;
            klamm__subcmd__cluster,nodes)
                cmd="klamm__subcmd__cluster__subcmd__nodes"
                ;;
            klamm__subcmd__cluster,quorum)
                cmd="klamm__subcmd__cluster__subcmd__quorum"
                ;;
            klamm__subcmd__cluster,remove-voter)
                cmd="klamm__subcmd__cluster__subcmd__remove__subcmd__voter"
                ;;
            klamm__subcmd__cluster,set-feature)
                cmd="klamm__subcmd__cluster__subcmd__set__subcmd__feature"
                ;;
            klamm__subcmd__cluster,unregister)
                cmd="klamm__subcmd__cluster__subcmd__unregister"
                ;;
            klamm__subcmd__cluster,wait)
                cmd="klamm__subcmd__cluster__subcmd__wait"
                ;;
            klamm__subcmd__configs,get)
                cmd="klamm__subcmd__configs__subcmd__get"
                ;;
            klamm__subcmd__configs,set)
                cmd="klamm__subcmd__configs__subcmd__set"
                ;;
            klamm__subcmd__configs,unset)
                cmd="klamm__subcmd__configs__subcmd__unset"
                ;;
            klamm__subcmd__groups,delete)
                cmd="klamm__subcmd__groups__subcmd__delete"
                ;;
            klamm__subcmd__groups,delete-offsets)
                cmd="klamm__subcmd__groups__subcmd__delete__subcmd__offsets"
                ;;
            klamm__subcmd__groups,describe)
                cmd="klamm__subcmd__groups__subcmd__describe"
                ;;
            klamm__subcmd__groups,export)
                cmd="klamm__subcmd__groups__subcmd__export"
                ;;
            klamm__subcmd__groups,lag)
                cmd="klamm__subcmd__groups__subcmd__lag"
                ;;
            klamm__subcmd__groups,list)
                cmd="klamm__subcmd__groups__subcmd__list"
                ;;
            klamm__subcmd__groups,members)
                cmd="klamm__subcmd__groups__subcmd__members"
                ;;
            klamm__subcmd__groups,reset)
                cmd="klamm__subcmd__groups__subcmd__reset"
                ;;
            klamm__subcmd__log__subcmd__dirs,move)
                cmd="klamm__subcmd__log__subcmd__dirs__subcmd__move"
                ;;
            klamm__subcmd__mirror,promote)
                cmd="klamm__subcmd__mirror__subcmd__promote"
                ;;
            klamm__subcmd__mirror,run)
                cmd="klamm__subcmd__mirror__subcmd__run"
                ;;
            klamm__subcmd__mirror,status)
                cmd="klamm__subcmd__mirror__subcmd__status"
                ;;
            klamm__subcmd__offsets,get)
                cmd="klamm__subcmd__offsets__subcmd__get"
                ;;
            klamm__subcmd__offsets,trim)
                cmd="klamm__subcmd__offsets__subcmd__trim"
                ;;
            klamm__subcmd__quotas,list)
                cmd="klamm__subcmd__quotas__subcmd__list"
                ;;
            klamm__subcmd__quotas,set)
                cmd="klamm__subcmd__quotas__subcmd__set"
                ;;
            klamm__subcmd__quotas,unset)
                cmd="klamm__subcmd__quotas__subcmd__unset"
                ;;
            klamm__subcmd__reassign,cancel)
                cmd="klamm__subcmd__reassign__subcmd__cancel"
                ;;
            klamm__subcmd__reassign,plan)
                cmd="klamm__subcmd__reassign__subcmd__plan"
                ;;
            klamm__subcmd__reassign,run)
                cmd="klamm__subcmd__reassign__subcmd__run"
                ;;
            klamm__subcmd__reassign,status)
                cmd="klamm__subcmd__reassign__subcmd__status"
                ;;
            klamm__subcmd__schemas,check)
                cmd="klamm__subcmd__schemas__subcmd__check"
                ;;
            klamm__subcmd__schemas,delete)
                cmd="klamm__subcmd__schemas__subcmd__delete"
                ;;
            klamm__subcmd__schemas,get)
                cmd="klamm__subcmd__schemas__subcmd__get"
                ;;
            klamm__subcmd__schemas,list)
                cmd="klamm__subcmd__schemas__subcmd__list"
                ;;
            klamm__subcmd__schemas,register)
                cmd="klamm__subcmd__schemas__subcmd__register"
                ;;
            klamm__subcmd__tier,delete)
                cmd="klamm__subcmd__tier__subcmd__delete"
                ;;
            klamm__subcmd__tier,list)
                cmd="klamm__subcmd__tier__subcmd__list"
                ;;
            klamm__subcmd__tier,unlock)
                cmd="klamm__subcmd__tier__subcmd__unlock"
                ;;
            klamm__subcmd__topics,alter)
                cmd="klamm__subcmd__topics__subcmd__alter"
                ;;
            klamm__subcmd__topics,create)
                cmd="klamm__subcmd__topics__subcmd__create"
                ;;
            klamm__subcmd__topics,delete)
                cmd="klamm__subcmd__topics__subcmd__delete"
                ;;
            klamm__subcmd__topics,describe)
                cmd="klamm__subcmd__topics__subcmd__describe"
                ;;
            klamm__subcmd__topics,list)
                cmd="klamm__subcmd__topics__subcmd__list"
                ;;
            klamm__subcmd__transactions,abort)
                cmd="klamm__subcmd__transactions__subcmd__abort"
                ;;
            klamm__subcmd__transactions,describe)
                cmd="klamm__subcmd__transactions__subcmd__describe"
                ;;
            klamm__subcmd__transactions,find-hanging)
                cmd="klamm__subcmd__transactions__subcmd__find__subcmd__hanging"
                ;;
            klamm__subcmd__transactions,list)
                cmd="klamm__subcmd__transactions__subcmd__list"
                ;;
            klamm__subcmd__transactions,producers)
                cmd="klamm__subcmd__transactions__subcmd__producers"
                ;;
            klamm__subcmd__transactions,terminate)
                cmd="klamm__subcmd__transactions__subcmd__terminate"
                ;;
            klamm__subcmd__users,add)
                cmd="klamm__subcmd__users__subcmd__add"
                ;;
            klamm__subcmd__users,delete)
                cmd="klamm__subcmd__users__subcmd__delete"
                ;;
            klamm__subcmd__users,describe)
                cmd="klamm__subcmd__users__subcmd__describe"
                ;;
            klamm__subcmd__users,list)
                cmd="klamm__subcmd__users__subcmd__list"
                ;;
            klamm__subcmd__users,passwd)
                cmd="klamm__subcmd__users__subcmd__passwd"
                ;;
            *)
                ;;
        esac
    done

    case "${cmd}" in
        klamm)
            opts="-h -V --help --version serve produce consume tail get count pipe work dump-segment verify erase backup audit restore mirror tier topics configs quotas offsets groups metrics transactions schemas registry users acls log-dirs reassign cluster top check bench man completions"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 1 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__acls)
            opts="-h --help list allow deny revoke can of"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__acls__subcmd__allow)
            opts="-b -d -F -X -h --host --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__acls__subcmd__can)
            opts="-b -d -F -X -h --host --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__acls__subcmd__deny)
            opts="-b -d -F -X -h --host --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__acls__subcmd__list)
            opts="-b -d -F -X -h --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__acls__subcmd__of)
            opts="-b -d -F -X -h --host --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__acls__subcmd__revoke)
            opts="-b -d -F -X -h --host --denials --execute --dry-run --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --host)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__audit)
            opts="-b -d -F -X -h --topic --consumer --from --until --grace --all --json --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --topic)
                    COMPREPLY=()
                    return 0
                    ;;
                --consumer)
                    COMPREPLY=()
                    return 0
                    ;;
                --from)
                    COMPREPLY=()
                    return 0
                    ;;
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --grace)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__backup)
            opts="-f -b -d -F -X -h --exclude --follow --interval --keep --prune --cut --metrics --status --fail-above --release --throttle --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --exclude)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --keep)
                    COMPREPLY=()
                    return 0
                    ;;
                --metrics)
                    COMPREPLY=()
                    return 0
                    ;;
                --fail-above)
                    COMPREPLY=()
                    return 0
                    ;;
                --throttle)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__bench)
            opts="-h --help produce consume latency transactions share connect"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__bench__subcmd__connect)
            opts="-c -t -b -d -F -X -h --connections --duration --warm-up --warm-memory --pid --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --connections)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --duration)
                    COMPREPLY=()
                    return 0
                    ;;
                -t)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-up)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --pid)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__bench__subcmd__consume)
            opts="-c -t -b -d -F -X -n -h --connections --duration --warm-up --warm-memory --pid --json --bootstrap --dir --timeout --command-config --records --repeat --max-bytes --min-bytes --max-wait --verify --committed --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --connections)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --duration)
                    COMPREPLY=()
                    return 0
                    ;;
                -t)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-up)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --pid)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --records)
                    COMPREPLY=()
                    return 0
                    ;;
                -n)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-bytes)
                    COMPREPLY=()
                    return 0
                    ;;
                --min-bytes)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-wait)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__bench__subcmd__latency)
            opts="-c -t -b -d -F -X -s -a -h --connections --duration --warm-up --warm-memory --pid --json --bootstrap --dir --timeout --command-config --rate --end-to-end --batch --record-size --acks --idempotent --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --connections)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --duration)
                    COMPREPLY=()
                    return 0
                    ;;
                -t)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-up)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --pid)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --rate)
                    COMPREPLY=()
                    return 0
                    ;;
                --batch)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-size)
                    COMPREPLY=()
                    return 0
                    ;;
                -s)
                    COMPREPLY=()
                    return 0
                    ;;
                --acks)
                    COMPREPLY=()
                    return 0
                    ;;
                -a)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__bench__subcmd__produce)
            opts="-c -t -b -d -F -X -n -s -z -a -h --connections --duration --warm-up --warm-memory --pid --json --bootstrap --dir --timeout --command-config --records --batch --record-size --key-size --depth --compression --acks --idempotent --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --connections)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --duration)
                    COMPREPLY=()
                    return 0
                    ;;
                -t)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-up)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --pid)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --records)
                    COMPREPLY=()
                    return 0
                    ;;
                -n)
                    COMPREPLY=()
                    return 0
                    ;;
                --batch)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-size)
                    COMPREPLY=()
                    return 0
                    ;;
                -s)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-size)
                    COMPREPLY=()
                    return 0
                    ;;
                --depth)
                    COMPREPLY=()
                    return 0
                    ;;
                --compression)
                    COMPREPLY=()
                    return 0
                    ;;
                -z)
                    COMPREPLY=()
                    return 0
                    ;;
                --acks)
                    COMPREPLY=()
                    return 0
                    ;;
                -a)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__bench__subcmd__share)
            opts="-t -b -d -F -X -s -c -h --duration --warm-up --warm-memory --pid --json --bootstrap --dir --timeout --command-config --max-records --record-limit --rate --record-size --connections --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --duration)
                    COMPREPLY=()
                    return 0
                    ;;
                -t)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-up)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --pid)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-records)
                    COMPREPLY=()
                    return 0
                    ;;
                --rate)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-size)
                    COMPREPLY=()
                    return 0
                    ;;
                -s)
                    COMPREPLY=()
                    return 0
                    ;;
                --connections)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__bench__subcmd__transactions)
            opts="-c -t -b -d -F -X -n -s -h --connections --duration --warm-up --warm-memory --pid --json --bootstrap --dir --timeout --command-config --transactions --batch --record-size --abort-every --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --connections)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --duration)
                    COMPREPLY=()
                    return 0
                    ;;
                -t)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-up)
                    COMPREPLY=()
                    return 0
                    ;;
                --warm-memory)
                    COMPREPLY=()
                    return 0
                    ;;
                --pid)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --transactions)
                    COMPREPLY=()
                    return 0
                    ;;
                -n)
                    COMPREPLY=()
                    return 0
                    ;;
                --batch)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-size)
                    COMPREPLY=()
                    return 0
                    ;;
                -s)
                    COMPREPLY=()
                    return 0
                    ;;
                --abort-every)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__check)
            opts="-b -F -X -h --topic --group --replace --with --set --allow-downtime --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --topic)
                    COMPREPLY=()
                    return 0
                    ;;
                --group)
                    COMPREPLY=()
                    return 0
                    ;;
                --replace)
                    COMPREPLY=()
                    return 0
                    ;;
                --with)
                    COMPREPLY=($(compgen -W "klamm kafka" -- "${cur}"))
                    return 0
                    ;;
                --set)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster)
            opts="-h --help nodes wait id quorum add-voter remove-voter features set-feature elect-leaders unregister"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__add__subcmd__voter)
            opts="-b -F -X -h --directory --listener --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --directory)
                    COMPREPLY=()
                    return 0
                    ;;
                --listener)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__elect__subcmd__leaders)
            opts="-b -F -X -h --unclean --execute --dry-run --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__features)
            opts="-b -F -X -h --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__id)
            opts="-b -F -X -h --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__nodes)
            opts="-b -F -X -h --fail-if-fenced --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__quorum)
            opts="-b -F -X -h --fail-above --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --fail-above)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__remove__subcmd__voter)
            opts="-b -F -X -h --directory --execute --dry-run --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --directory)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__set__subcmd__feature)
            opts="-b -F -X -h --downgrade --unsafe-downgrade --execute --dry-run --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__unregister)
            opts="-b -F -X -h --execute --dry-run --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__cluster__subcmd__wait)
            opts="-b -F -X -h --allow-downtime --json --bootstrap --command-config --timeout --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__completions)
            opts="-h --help bash elvish fish powershell zsh"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__configs)
            opts="-h --help get set unset"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__configs__subcmd__get)
            opts="-a -b -d -F -X -h --all --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__configs__subcmd__set)
            opts="-b -d -F -X -h --unset --dry-run --validate-only --execute --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --unset)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__configs__subcmd__unset)
            opts="-b -d -F -X -h --dry-run --validate-only --execute --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__consume)
            opts="-p -o -R -i -v -B -A -r -e -c -g -f -D -K -Z -u -b -d -F -X -h --partitions --offset --since --until --tail --grep --where --raw-input --parse --ignore-case --invert-match --fixed-strings --context --before-context --after-context --reverse --cut --indent --color --ansi --exit --count --idle --uncommitted --control-records --skip-damaged --group --commit --cursor --format --delimiter --key-delimiter --null --json --json-values --jq --csv --columns --align --separator --decimal-comma --bom --raw --schema --message --key-schema --key-message --union-branches --legacy-encoding --no-schemas --unbuffered --decode --schemas --schemas-user --audit --audit-as --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --partitions)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --offset)
                    COMPREPLY=()
                    return 0
                    ;;
                -o)
                    COMPREPLY=()
                    return 0
                    ;;
                --since)
                    COMPREPLY=()
                    return 0
                    ;;
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --tail)
                    COMPREPLY=()
                    return 0
                    ;;
                --grep)
                    COMPREPLY=()
                    return 0
                    ;;
                --where)
                    COMPREPLY=()
                    return 0
                    ;;
                --parse)
                    COMPREPLY=()
                    return 0
                    ;;
                --context)
                    COMPREPLY=()
                    return 0
                    ;;
                --before-context)
                    COMPREPLY=()
                    return 0
                    ;;
                -B)
                    COMPREPLY=()
                    return 0
                    ;;
                --after-context)
                    COMPREPLY=()
                    return 0
                    ;;
                -A)
                    COMPREPLY=()
                    return 0
                    ;;
                --color)
                    COMPREPLY=($(compgen -W "auto always never" -- "${cur}"))
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --idle)
                    COMPREPLY=()
                    return 0
                    ;;
                --group)
                    COMPREPLY=()
                    return 0
                    ;;
                -g)
                    COMPREPLY=()
                    return 0
                    ;;
                --commit)
                    COMPREPLY=($(compgen -W "after before never" -- "${cur}"))
                    return 0
                    ;;
                --cursor)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=()
                    return 0
                    ;;
                -f)
                    COMPREPLY=()
                    return 0
                    ;;
                --delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -D)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -K)
                    COMPREPLY=()
                    return 0
                    ;;
                --jq)
                    COMPREPLY=()
                    return 0
                    ;;
                --columns)
                    COMPREPLY=()
                    return 0
                    ;;
                --separator)
                    COMPREPLY=()
                    return 0
                    ;;
                --schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --message)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-message)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --audit)
                    COMPREPLY=()
                    return 0
                    ;;
                --audit-as)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__count)
            opts="-p -R -i -v -b -d -F -X -h --by --per --empty-periods --top --sort --sum --min --max --mean --percentiles --distinct --json --partitions --since --until --grep --where --raw-input --parse --ignore-case --invert-match --fixed-strings --uncommitted --schemas --schemas-user --schema --message --key-schema --key-message --union-branches --legacy-encoding --no-schemas --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --by)
                    COMPREPLY=()
                    return 0
                    ;;
                --per)
                    COMPREPLY=()
                    return 0
                    ;;
                --top)
                    COMPREPLY=()
                    return 0
                    ;;
                --sort)
                    COMPREPLY=()
                    return 0
                    ;;
                --sum)
                    COMPREPLY=()
                    return 0
                    ;;
                --min)
                    COMPREPLY=()
                    return 0
                    ;;
                --max)
                    COMPREPLY=()
                    return 0
                    ;;
                --mean)
                    COMPREPLY=()
                    return 0
                    ;;
                --percentiles)
                    COMPREPLY=()
                    return 0
                    ;;
                --distinct)
                    COMPREPLY=()
                    return 0
                    ;;
                --partitions)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --since)
                    COMPREPLY=()
                    return 0
                    ;;
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --grep)
                    COMPREPLY=()
                    return 0
                    ;;
                --where)
                    COMPREPLY=()
                    return 0
                    ;;
                --parse)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --message)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-message)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__dump__subcmd__segment)
            opts="-d -f -o -R -F -X -h --files --dir --json --raw --summary --batches --format --hex --whole --next-intact --position --from --to --offset --since --until --where --time-zone --raw-input --parse --schemas --schemas-user --command-config --schema --message --key-schema --key-message --union-branches --legacy-encoding --no-schemas --deep-iteration --print-data-log --skip-record-metadata --max-bytes --verify-index-only --index-sanity-check --max-message-size --key-decoder-class --value-decoder-class --offsets-decoder --transaction-log-decoder --cluster-metadata-decoder --share-group-state-decoder --remote-log-metadata-decoder --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --files)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=()
                    return 0
                    ;;
                -f)
                    COMPREPLY=()
                    return 0
                    ;;
                --position)
                    COMPREPLY=()
                    return 0
                    ;;
                --from)
                    COMPREPLY=()
                    return 0
                    ;;
                --to)
                    COMPREPLY=()
                    return 0
                    ;;
                --offset)
                    COMPREPLY=()
                    return 0
                    ;;
                -o)
                    COMPREPLY=()
                    return 0
                    ;;
                --since)
                    COMPREPLY=()
                    return 0
                    ;;
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --where)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --parse)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --message)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-message)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-bytes)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-message-size)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-decoder-class)
                    COMPREPLY=()
                    return 0
                    ;;
                --value-decoder-class)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__erase)
            opts="-p -o -R -c -d -F -X -h --partitions --record --offset --time-zone --since --until --key --key-encoding --grep --where --raw-input --parse --fixed-strings --tail --count --trimmed --execute --dry-run --values --json --dir --schemas --schemas-user --schema --message --key-schema --key-message --union-branches --legacy-encoding --no-schemas --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --partitions)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --record)
                    COMPREPLY=()
                    return 0
                    ;;
                --offset)
                    COMPREPLY=()
                    return 0
                    ;;
                -o)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --since)
                    COMPREPLY=()
                    return 0
                    ;;
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-encoding)
                    COMPREPLY=($(compgen -W "text hex base64 short integer long float double" -- "${cur}"))
                    return 0
                    ;;
                --grep)
                    COMPREPLY=()
                    return 0
                    ;;
                --where)
                    COMPREPLY=()
                    return 0
                    ;;
                --parse)
                    COMPREPLY=()
                    return 0
                    ;;
                --tail)
                    COMPREPLY=()
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --message)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-message)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__get)
            opts="-a -p -f -D -K -Z -R -b -d -F -X -h --table --all --partitions --partitioner --key-encoding --format --delimiter --key-delimiter --null --json --json-values --jq --csv --columns --align --separator --decimal-comma --bom --raw --schema --message --key-schema --key-message --union-branches --legacy-encoding --no-schemas --raw-input --parse --uncommitted --schemas --schemas-user --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --partitions)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --partitioner)
                    COMPREPLY=($(compgen -W "murmur2 crc32 random round-robin" -- "${cur}"))
                    return 0
                    ;;
                --key-encoding)
                    COMPREPLY=($(compgen -W "text hex base64 short integer long float double" -- "${cur}"))
                    return 0
                    ;;
                --format)
                    COMPREPLY=()
                    return 0
                    ;;
                -f)
                    COMPREPLY=()
                    return 0
                    ;;
                --delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -D)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -K)
                    COMPREPLY=()
                    return 0
                    ;;
                --jq)
                    COMPREPLY=()
                    return 0
                    ;;
                --columns)
                    COMPREPLY=()
                    return 0
                    ;;
                --separator)
                    COMPREPLY=()
                    return 0
                    ;;
                --schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --message)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-message)
                    COMPREPLY=()
                    return 0
                    ;;
                --parse)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups)
            opts="-h --help list describe members lag reset delete delete-offsets export"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__delete)
            opts="-b -d -F -X -h --execute --dry-run --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__delete__subcmd__offsets)
            opts="-b -d -F -X -h --execute --dry-run --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__describe)
            opts="-b -d -F -X -h --all --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__export)
            opts="-b -d -F -X -h --all --topic --csv --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --topic)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__lag)
            opts="-b -d -F -X -h --topic --total --fail-above --watch --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --topic)
                    COMPREPLY=()
                    return 0
                    ;;
                --fail-above)
                    COMPREPLY=()
                    return 0
                    ;;
                --watch)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__list)
            opts="-b -d -F -X -h --state --type --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --state)
                    COMPREPLY=()
                    return 0
                    ;;
                --type)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__members)
            opts="-b -d -F -X -h --all --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__groups__subcmd__reset)
            opts="-b -d -F -X -h --all-topics --share --to --shift-by --from-file --execute --dry-run --json --csv --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --to)
                    COMPREPLY=()
                    return 0
                    ;;
                --shift-by)
                    COMPREPLY=()
                    return 0
                    ;;
                --from-file)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__log__subcmd__dirs)
            opts="-p -b -d -F -X -h --broker --partitions --json --bootstrap --dir --timeout --command-config --help move"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --broker)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__log__subcmd__dirs__subcmd__move)
            opts="-b -F -X -h --broker --no-wait --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --broker)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__man)
            opts="-h --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__metrics)
            opts="-b -F -X -h --listen --topics --exclude-topics --groups --exclude-groups --topic-config --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --listen)
                    COMPREPLY=()
                    return 0
                    ;;
                --topics)
                    COMPREPLY=()
                    return 0
                    ;;
                --exclude-topics)
                    COMPREPLY=()
                    return 0
                    ;;
                --groups)
                    COMPREPLY=()
                    return 0
                    ;;
                --exclude-groups)
                    COMPREPLY=()
                    return 0
                    ;;
                --topic-config)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__mirror)
            opts="-h --help run status promote"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__mirror__subcmd__promote)
            opts="-b -F -X -h --exclude --force --wait --save-to --execute --dry-run --json --from --from-config --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --exclude)
                    COMPREPLY=()
                    return 0
                    ;;
                --wait)
                    COMPREPLY=()
                    return 0
                    ;;
                --save-to)
                    COMPREPLY=()
                    return 0
                    ;;
                --from)
                    COMPREPLY=()
                    return 0
                    ;;
                --from-config)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__mirror__subcmd__run)
            opts="-r -b -F -X -h --exclude --once --interval --replication-factor --cut --fail-back --execute --dry-run --save-to --metrics --acls --no-acls --throttle --json --from-config --bootstrap --timeout --command-config --from --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --exclude)
                    COMPREPLY=()
                    return 0
                    ;;
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                --replication-factor)
                    COMPREPLY=()
                    return 0
                    ;;
                -r)
                    COMPREPLY=()
                    return 0
                    ;;
                --save-to)
                    COMPREPLY=()
                    return 0
                    ;;
                --metrics)
                    COMPREPLY=()
                    return 0
                    ;;
                --throttle)
                    COMPREPLY=()
                    return 0
                    ;;
                --from-config)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                --from)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__mirror__subcmd__status)
            opts="-b -F -X -h --exclude --partitions --fail-above --json --from --from-config --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --exclude)
                    COMPREPLY=()
                    return 0
                    ;;
                --fail-above)
                    COMPREPLY=()
                    return 0
                    ;;
                --from)
                    COMPREPLY=()
                    return 0
                    ;;
                --from-config)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__offsets)
            opts="-h --help get trim"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__offsets__subcmd__get)
            opts="-b -d -F -X -h --at --json --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --at)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__offsets__subcmd__trim)
            opts="-b -d -F -X -h --until --execute --dry-run --json --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__pipe)
            opts="-g -D -K -Z -f -z -e -b -d -F -X -h --group --batch --every --on-error --delimiter --key-delimiter --null --format --json --stdin --stdout --compression --exit --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --group)
                    COMPREPLY=()
                    return 0
                    ;;
                -g)
                    COMPREPLY=()
                    return 0
                    ;;
                --batch)
                    COMPREPLY=()
                    return 0
                    ;;
                --every)
                    COMPREPLY=()
                    return 0
                    ;;
                --on-error)
                    COMPREPLY=($(compgen -W "stop retry" -- "${cur}"))
                    return 0
                    ;;
                --delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -D)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -K)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=()
                    return 0
                    ;;
                -f)
                    COMPREPLY=()
                    return 0
                    ;;
                --stdin)
                    COMPREPLY=()
                    return 0
                    ;;
                --stdout)
                    COMPREPLY=()
                    return 0
                    ;;
                --compression)
                    COMPREPLY=()
                    return 0
                    ;;
                -z)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__produce)
            opts="-D -K -f -Z -c -o -k -R -H -p -z -a -T -b -d -F -X -i -v -h --delimiter --key-delimiter --format --json --csv --separator --decimal-comma --types --names --skip-lines --no-quotes --json-array --record-start --decompress --no-decompress --null --drain --grep --where --jq --count --resume --follow --offset --start-over --dry-run --shipper --flush --key --key-field --timestamp --timestamp-field --raw-input --parse --header --file-header --partition --keep-partition --partitioner --schema --key-schema --message --key-message --union-branches --delay --at --compression --linger --acks --rate --wait --transactional-id --commit-every --report --tee --raw --schemas --schemas-user --audit --audit-as --time-zone --bootstrap --dir --timeout --command-config --ignore-case --invert-match --fixed-strings --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -D)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -K)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=()
                    return 0
                    ;;
                -f)
                    COMPREPLY=()
                    return 0
                    ;;
                --separator)
                    COMPREPLY=()
                    return 0
                    ;;
                --types)
                    COMPREPLY=()
                    return 0
                    ;;
                --names)
                    COMPREPLY=()
                    return 0
                    ;;
                --skip-lines)
                    COMPREPLY=()
                    return 0
                    ;;
                --record-start)
                    COMPREPLY=()
                    return 0
                    ;;
                --drain)
                    COMPREPLY=()
                    return 0
                    ;;
                --grep)
                    COMPREPLY=()
                    return 0
                    ;;
                --where)
                    COMPREPLY=()
                    return 0
                    ;;
                --jq)
                    COMPREPLY=()
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --offset)
                    COMPREPLY=($(compgen -W "beginning end" -- "${cur}"))
                    return 0
                    ;;
                -o)
                    COMPREPLY=($(compgen -W "beginning end" -- "${cur}"))
                    return 0
                    ;;
                --shipper)
                    COMPREPLY=()
                    return 0
                    ;;
                --flush)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                -k)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-field)
                    COMPREPLY=()
                    return 0
                    ;;
                --timestamp)
                    COMPREPLY=()
                    return 0
                    ;;
                --timestamp-field)
                    COMPREPLY=()
                    return 0
                    ;;
                --parse)
                    COMPREPLY=()
                    return 0
                    ;;
                --header)
                    COMPREPLY=()
                    return 0
                    ;;
                -H)
                    COMPREPLY=()
                    return 0
                    ;;
                --file-header)
                    COMPREPLY=()
                    return 0
                    ;;
                --partition)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --partitioner)
                    COMPREPLY=($(compgen -W "murmur2 crc32 random round-robin" -- "${cur}"))
                    return 0
                    ;;
                --schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --message)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-message)
                    COMPREPLY=()
                    return 0
                    ;;
                --delay)
                    COMPREPLY=()
                    return 0
                    ;;
                --at)
                    COMPREPLY=()
                    return 0
                    ;;
                --compression)
                    COMPREPLY=()
                    return 0
                    ;;
                -z)
                    COMPREPLY=()
                    return 0
                    ;;
                --linger)
                    COMPREPLY=()
                    return 0
                    ;;
                --acks)
                    COMPREPLY=($(compgen -W "0 1 all" -- "${cur}"))
                    return 0
                    ;;
                -a)
                    COMPREPLY=($(compgen -W "0 1 all" -- "${cur}"))
                    return 0
                    ;;
                --rate)
                    COMPREPLY=()
                    return 0
                    ;;
                --transactional-id)
                    COMPREPLY=()
                    return 0
                    ;;
                --commit-every)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --audit)
                    COMPREPLY=()
                    return 0
                    ;;
                --audit-as)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__quotas)
            opts="-h --help list set unset"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__quotas__subcmd__list)
            opts="-b -d -F -X -h --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__quotas__subcmd__set)
            opts="-b -d -F -X -h --dry-run --validate-only --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__quotas__subcmd__unset)
            opts="-b -d -F -X -h --dry-run --validate-only --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__reassign)
            opts="-h --help plan run status cancel"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__reassign__subcmd__cancel)
            opts="-b -F -X -h --all --execute --dry-run --if-moving --preserve-throttles --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__reassign__subcmd__plan)
            opts="-r -q -b -F -X -h --replication-factor --decommission --brokers --balance --ignore-racks --quiet --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --replication-factor)
                    COMPREPLY=()
                    return 0
                    ;;
                -r)
                    COMPREPLY=()
                    return 0
                    ;;
                --decommission)
                    COMPREPLY=()
                    return 0
                    ;;
                --brokers)
                    COMPREPLY=()
                    return 0
                    ;;
                --balance)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__reassign__subcmd__run)
            opts="-b -F -X -h --throttle --max-moving --preserve-throttles --rollback --no-wait --give-up-after --execute --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --throttle)
                    COMPREPLY=()
                    return 0
                    ;;
                --max-moving)
                    COMPREPLY=()
                    return 0
                    ;;
                --rollback)
                    COMPREPLY=()
                    return 0
                    ;;
                --give-up-after)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__reassign__subcmd__status)
            opts="-b -F -X -h --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__registry)
            opts="-b -d -F -X -h --listen --advertise --login --certificate --key --topic --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --listen)
                    COMPREPLY=()
                    return 0
                    ;;
                --advertise)
                    COMPREPLY=()
                    return 0
                    ;;
                --certificate)
                    COMPREPLY=()
                    return 0
                    ;;
                --key)
                    COMPREPLY=()
                    return 0
                    ;;
                --topic)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__restore)
            opts="-r -c -b -d -F -X -h --exclude --until --earlier-offsets --run --as --replication-factor --config --produce --partial --to-log-end --no-groups --acls --no-acls --execute --dry-run --throttle --json --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --exclude)
                    COMPREPLY=()
                    return 0
                    ;;
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --run)
                    COMPREPLY=()
                    return 0
                    ;;
                --as)
                    COMPREPLY=()
                    return 0
                    ;;
                --replication-factor)
                    COMPREPLY=()
                    return 0
                    ;;
                -r)
                    COMPREPLY=()
                    return 0
                    ;;
                --config)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --throttle)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__schemas)
            opts="-h --help list get register check delete"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__schemas__subcmd__check)
            opts="-b -F -X -h --type --reference --normalize --json --bootstrap --schemas --schemas-user --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --type)
                    COMPREPLY=()
                    return 0
                    ;;
                --reference)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__schemas__subcmd__delete)
            opts="-b -F -X -h --permanent --execute --dry-run --bootstrap --schemas --schemas-user --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__schemas__subcmd__get)
            opts="-b -F -X -h --id --json --bootstrap --schemas --schemas-user --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --id)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__schemas__subcmd__list)
            opts="-b -F -X -h --deleted --json --bootstrap --schemas --schemas-user --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__schemas__subcmd__register)
            opts="-b -F -X -h --type --reference --normalize --json --bootstrap --schemas --schemas-user --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --type)
                    COMPREPLY=()
                    return 0
                    ;;
                --reference)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__serve)
            opts="-d -h --dir --listen --advertise --node --quorum --tls --user --audit-log --audit-allowed --tier --metrics --registry --topic --no-sync --durable --environment --cluster-id --config --set --timeout --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --listen)
                    COMPREPLY=()
                    return 0
                    ;;
                --advertise)
                    COMPREPLY=()
                    return 0
                    ;;
                --node)
                    COMPREPLY=()
                    return 0
                    ;;
                --quorum)
                    COMPREPLY=()
                    return 0
                    ;;
                --tls)
                    COMPREPLY=()
                    return 0
                    ;;
                --user)
                    COMPREPLY=()
                    return 0
                    ;;
                --audit-log)
                    COMPREPLY=()
                    return 0
                    ;;
                --tier)
                    COMPREPLY=()
                    return 0
                    ;;
                --metrics)
                    COMPREPLY=()
                    return 0
                    ;;
                --registry)
                    COMPREPLY=()
                    return 0
                    ;;
                --topic)
                    COMPREPLY=()
                    return 0
                    ;;
                --cluster-id)
                    COMPREPLY=()
                    return 0
                    ;;
                --config)
                    COMPREPLY=()
                    return 0
                    ;;
                --set)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__tail)
            opts="-n -p -R -i -v -C -B -A -r -e -c -f -D -K -Z -b -d -F -X -h --lines --since --until --partitions --grep --where --raw-input --parse --ignore-case --invert-match --fixed-strings --context --before-context --after-context --reverse --cut --indent --color --ansi --exit --count --idle --uncommitted --window --format --delimiter --key-delimiter --null --json --json-values --jq --csv --columns --align --separator --decimal-comma --bom --raw --schema --message --key-schema --key-message --union-branches --legacy-encoding --no-schemas --schemas --schemas-user --time-zone --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --lines)
                    COMPREPLY=()
                    return 0
                    ;;
                -n)
                    COMPREPLY=()
                    return 0
                    ;;
                --since)
                    COMPREPLY=()
                    return 0
                    ;;
                --until)
                    COMPREPLY=()
                    return 0
                    ;;
                --partitions)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --grep)
                    COMPREPLY=()
                    return 0
                    ;;
                --where)
                    COMPREPLY=()
                    return 0
                    ;;
                --parse)
                    COMPREPLY=()
                    return 0
                    ;;
                --context)
                    COMPREPLY=()
                    return 0
                    ;;
                -C)
                    COMPREPLY=()
                    return 0
                    ;;
                --before-context)
                    COMPREPLY=()
                    return 0
                    ;;
                -B)
                    COMPREPLY=()
                    return 0
                    ;;
                --after-context)
                    COMPREPLY=()
                    return 0
                    ;;
                -A)
                    COMPREPLY=()
                    return 0
                    ;;
                --color)
                    COMPREPLY=($(compgen -W "auto always never" -- "${cur}"))
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --idle)
                    COMPREPLY=()
                    return 0
                    ;;
                --window)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=()
                    return 0
                    ;;
                -f)
                    COMPREPLY=()
                    return 0
                    ;;
                --delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -D)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -K)
                    COMPREPLY=()
                    return 0
                    ;;
                --jq)
                    COMPREPLY=()
                    return 0
                    ;;
                --columns)
                    COMPREPLY=()
                    return 0
                    ;;
                --separator)
                    COMPREPLY=()
                    return 0
                    ;;
                --schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --message)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-schema)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-message)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas)
                    COMPREPLY=()
                    return 0
                    ;;
                --schemas-user)
                    COMPREPLY=()
                    return 0
                    ;;
                --time-zone)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__tier)
            opts="-h --help list delete unlock"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__tier__subcmd__delete)
            opts="-h --execute --dry-run --json --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__tier__subcmd__list)
            opts="-h --json --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__tier__subcmd__unlock)
            opts="-h --execute --dry-run --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__top)
            opts="-i -c -b -F -X -h --interval --count --json --bootstrap --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --interval)
                    COMPREPLY=()
                    return 0
                    ;;
                -i)
                    COMPREPLY=()
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__topics)
            opts="-h --help list describe create alter delete"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__topics__subcmd__alter)
            opts="-p -b -d -F -X -h --internal --partitions --replica-assignment --dry-run --validate-only --execute --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --partitions)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --replica-assignment)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__topics__subcmd__create)
            opts="-p -r -b -d -F -X -h --partitions --replication-factor --replica-assignment --config --if-not-exists --dry-run --validate-only --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --partitions)
                    COMPREPLY=()
                    return 0
                    ;;
                -p)
                    COMPREPLY=()
                    return 0
                    ;;
                --replication-factor)
                    COMPREPLY=()
                    return 0
                    ;;
                -r)
                    COMPREPLY=()
                    return 0
                    ;;
                --replica-assignment)
                    COMPREPLY=()
                    return 0
                    ;;
                --config)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__topics__subcmd__delete)
            opts="-b -d -F -X -h --internal --regex --execute --dry-run --if-exists --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --regex)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__topics__subcmd__describe)
            opts="-b -d -F -X -h --internal --under-replicated --unavailable --offline --at-min-isr --under-min-isr --fail-if-any --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__topics__subcmd__list)
            opts="-l -b -d -F -X -h --internal --long --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__transactions)
            opts="-h --help list describe producers terminate find-hanging abort"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__transactions__subcmd__abort)
            opts="-b -d -F -X -h --execute --dry-run --force --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__transactions__subcmd__describe)
            opts="-b -d -F -X -h --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__transactions__subcmd__find__subcmd__hanging)
            opts="-b -d -F -X -h --broker --longer-than --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --broker)
                    COMPREPLY=()
                    return 0
                    ;;
                --longer-than)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__transactions__subcmd__list)
            opts="-b -d -F -X -h --state --longer-than --pattern --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --state)
                    COMPREPLY=()
                    return 0
                    ;;
                --longer-than)
                    COMPREPLY=()
                    return 0
                    ;;
                --pattern)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__transactions__subcmd__producers)
            opts="-b -d -F -X -h --open --broker --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --broker)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__transactions__subcmd__terminate)
            opts="-b -d -F -X -h --execute --dry-run --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__users)
            opts="-h --help list describe add passwd delete"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__users__subcmd__add)
            opts="-b -d -F -X -h --password-file --generate --client-files --mechanism --iterations --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --password-file)
                    COMPREPLY=()
                    return 0
                    ;;
                --client-files)
                    COMPREPLY=()
                    return 0
                    ;;
                --mechanism)
                    COMPREPLY=($(compgen -W "SCRAM-SHA-256 SCRAM-SHA-512" -- "${cur}"))
                    return 0
                    ;;
                --iterations)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__users__subcmd__delete)
            opts="-b -d -F -X -h --execute --dry-run --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__users__subcmd__describe)
            opts="-b -d -F -X -h --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__users__subcmd__list)
            opts="-b -d -F -X -h --json --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__users__subcmd__passwd)
            opts="-b -d -F -X -h --password-file --generate --client-files --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 3 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --password-file)
                    COMPREPLY=()
                    return 0
                    ;;
                --client-files)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__verify)
            opts="-d -b -q -j -F -X -h --dir --bootstrap --against --against-config --overlap --records --all --json --repair --from --last-replica --quiet --threads --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --against)
                    COMPREPLY=()
                    return 0
                    ;;
                --against-config)
                    COMPREPLY=()
                    return 0
                    ;;
                --from)
                    COMPREPLY=()
                    return 0
                    ;;
                --threads)
                    COMPREPLY=()
                    return 0
                    ;;
                -j)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
        klamm__subcmd__work)
            opts="-g -j -D -K -f -e -c -b -d -F -X -h --group --jobs --batch --job-timeout --retry-after --dead-letters --allow-all-failures --delimiter --key-delimiter --format --json --exit --count --bootstrap --dir --timeout --command-config --help"
            if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then
                COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
                return 0
            fi
            case "${prev}" in
                --group)
                    COMPREPLY=()
                    return 0
                    ;;
                -g)
                    COMPREPLY=()
                    return 0
                    ;;
                --jobs)
                    COMPREPLY=()
                    return 0
                    ;;
                -j)
                    COMPREPLY=()
                    return 0
                    ;;
                --batch)
                    COMPREPLY=()
                    return 0
                    ;;
                --job-timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --retry-after)
                    COMPREPLY=()
                    return 0
                    ;;
                --dead-letters)
                    COMPREPLY=()
                    return 0
                    ;;
                --delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -D)
                    COMPREPLY=()
                    return 0
                    ;;
                --key-delimiter)
                    COMPREPLY=()
                    return 0
                    ;;
                -K)
                    COMPREPLY=()
                    return 0
                    ;;
                --format)
                    COMPREPLY=()
                    return 0
                    ;;
                -f)
                    COMPREPLY=()
                    return 0
                    ;;
                --count)
                    COMPREPLY=()
                    return 0
                    ;;
                -c)
                    COMPREPLY=()
                    return 0
                    ;;
                --bootstrap)
                    COMPREPLY=()
                    return 0
                    ;;
                -b)
                    COMPREPLY=()
                    return 0
                    ;;
                --dir)
                    COMPREPLY=()
                    return 0
                    ;;
                -d)
                    COMPREPLY=()
                    return 0
                    ;;
                --timeout)
                    COMPREPLY=()
                    return 0
                    ;;
                --command-config)
                    COMPREPLY=()
                    return 0
                    ;;
                -F)
                    COMPREPLY=()
                    return 0
                    ;;
                -X)
                    COMPREPLY=()
                    return 0
                    ;;
                *)
                    COMPREPLY=()
                    ;;
            esac
            COMPREPLY=( $(compgen -W "${opts}" -- "${cur}") )
            return 0
            ;;
    esac
}

if [[ "${BASH_VERSINFO[0]}" -eq 4 && "${BASH_VERSINFO[1]}" -ge 4 || "${BASH_VERSINFO[0]}" -gt 4 ]]; then
    complete -F _klamm -o nosort -o bashdefault -o default klamm
else
    complete -F _klamm -o bashdefault -o default klamm
fi
