#!/bin/sh
# A broker for tests, which ends with the process that started it, however that ends.
#
#   broker.sh KLAMM [ARGUMENT…]     the arguments are those of `klamm serve`
#
# It runs until standard input ends or has a line, on a free port of 127.0.0.1 and in a temporary directory, which is removed then.
# Its `ready` line comes on stdout. Start it as the leader of a session of its own: at the end it stops its process group.
klamm=$1
shift
directory=$(mktemp -d) || exit
# Nothing in that directory has to survive a power failure.
case " $* " in
  *" --durable "* | *" --no-sync "* | *log.flush.interval.messages*) ;;
  *) set -- --no-sync "$@" ;;
esac
"$klamm" serve -d "$directory" --listen 127.0.0.1:0 "$@" < /dev/null &
broker=$!
# Whoever reads the line sees the end of the output, too, if the broker could not start.
exec > /dev/null
# A signal ends the wait as the end of the input does.
trap : HUP INT TERM
read -r _
trap '' HUP INT TERM
# Not by the broker's id: it may have ended long ago, and its id be another's.
kill 0
wait "$broker"
code=$?
rm -rf "$directory"
exit "$code"
