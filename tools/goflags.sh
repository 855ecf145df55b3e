#!/bin/sh
# Prints the GOFLAGS of the targets in the Makefile. With equal flags, the binary, the tests and the linters share one
# compilation. No flag turns off an optimization. docs/internals/build-time.md has the measurements.
#
# BUILD_CPUS and BUILD_MEMORY_MIB replace the detected size of the machine.
set -eu

min() { echo $(($1 < $2 ? $1 : $2)); }
max() { echo $(($1 > $2 ? $1 : $2)); }

# limit VALUE FILE DIVISOR prints the lower of VALUE and the cgroup limit in FILE. The limit is divided by the file's
# second number, which is the period in cpu.max, or else by DIVISOR. The file holds 'max' or -1 if there is no limit.
limit() {
  number=max
  [ ! -r "/sys/fs/cgroup/$2" ] || read -r number divisor <"/sys/fs/cgroup/$2"
  case $number in
  max | -1) echo "$1" ;;
  *) min "$1" $((number / ${divisor:-$3})) ;;
  esac
}

if [ "$(uname)" = Darwin ]; then
  cpus=$(/usr/sbin/sysctl -n hw.ncpu)
  memory=$(($(/usr/sbin/sysctl -n hw.memsize) / 1048576))
else
  cpus=$(limit "$(nproc)" cpu.max 100000)
  cpus=$(limit "$cpus" cpu/cpu.cfs_quota_us 100000)
  read -r _ kib _ </proc/meminfo
  memory=$(limit $((kib / 1024)) memory.max 1048576)
  memory=$(limit "$memory" memory/memory.limit_in_bytes 1048576)
fi
cpus=${BUILD_CPUS:-$cpus}
memory=${BUILD_MEMORY_MIB:-$memory}
case $cpus$memory in *[!0-9]*)
  echo "BUILD_CPUS and BUILD_MEMORY_MIB must be whole numbers, such as 2 and 2048. They are $cpus and $memory." >&2
  exit 2
  ;;
esac

# The compilers and linkers together get half of the memory, but each gets at least 900 MiB. They collect garbage only
# near that limit.
jobs=$(max 1 "$(min "$cpus" $((memory / 2 / 900)))")
heap=$(max 900 "$(min 2048 $((memory / 2 / jobs)))")

# A compiler with one thread uses the least CPU time, and needs no signals to preempt its goroutines. More threads help
# only if CPUs would otherwise be idle.
gcflags=-dwarf=false
runtime="GOGC=off GOMEMLIMIT=${heap}MiB"
if [ "$cpus" -le 4 ]; then
  gcflags="$gcflags -c=1"
  runtime="$runtime GOMAXPROCS=1 GODEBUG=asyncpreemptoff=1"
fi

# The binary and the tests are linked without debug information, so the compiler need not write it. 'make lint' runs
# go vet. The option -toolexec sets the variables only for the compiler and the linker.
echo "-p=$jobs -trimpath -vet=off '-gcflags=all=$gcflags' '-toolexec=env $runtime'"
