#!/bin/sh
# Runs a command with its write bandwidth limited to the given MB/s, as on a cloud volume:
#
#     benches/throttled.sh 200 cargo run --release --manifest-path benches/peers/Cargo.toml \
#         -- --only c --quick
#
# The limit applies to the device that holds the temporary directory. Needs Linux and root.
set -eu
[ $# -ge 2 ] || { sed -n '2,6s/^# \{0,1\}//p' "$0"; exit 2; }
bytes=$(($1 * 1000000))
shift
place=${TMPDIR:-/tmp}
# A limit can be set only on a whole disk, not on a partition.
device=$(findmnt --noheadings --output MAJ:MIN --target "$place" | tr -d ' ')
disk=/sys/dev/block/$device
[ -d "$disk" ] || { echo "$place lies on no disk whose speed can be limited" >&2; exit 2; }
[ ! -e "$disk/partition" ] || device=$(cat "$disk/../dev")

if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    root=/sys/fs/cgroup
    echo +io >"$root/cgroup.subtree_control"
    limit=io.max line="$device wbps=$bytes"
else
    root=/sys/fs/cgroup/blkio
    limit=blkio.throttle.write_bps_device line="$device $bytes"
fi
group=$root/throttled-$$
mkdir "$group"
trap 'rmdir "$group"' EXIT
echo "$line" >"$group/$limit"
sh -c 'echo $$ >"$0/cgroup.procs" && exec "$@"' "$group" "$@"
