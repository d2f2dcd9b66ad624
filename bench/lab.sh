#!/usr/bin/env bash
# Runs a command in a private network whose hosts have a real sshd. See docs/benchmark/hosts.md.
set -euo pipefail

usage() {
	cat >&2 <<'END'
usage: bench/lab.sh [--hosts 3] [--load-hosts 2] [--delay 10ms] COMMAND...

Runs COMMAND as root beside the hosts h1, h2, ... (10.77.0.1, ...) and l1, l2, ... (10.77.0.101, ...), which it reaches
with 'ssh h1'. Each host has its own network, processes, mounts and /var/tmp. Nothing is connected to this machine's
network, and everything is removed when COMMAND or this script ends.

--delay adds a one-way delay, in whole milliseconds, between every two of h1, h2, ... All other links have none.
'ip link set h2 down' disconnects h2 from COMMAND and the load hosts, and without --delay from the other hosts too.

The exit status is COMMAND's, or 77 if this machine cannot run the lab.
END
	exit 2
}

cannot() {
	echo "lab.sh: $*" >&2
	exit 77
}

hosts=3 loads=2 delay=0 arguments=("$@")
while [[ ${1-} == -* ]]; do
	[[ $# -ge 2 ]] || usage
	case $1 in
	--hosts) hosts=$2 ;;
	--load-hosts) loads=$2 ;;
	--delay) delay=${2%ms} ;;
	*) usage ;;
	esac
	shift 2
done
[[ $# -gt 0 && $hosts =~ ^[1-9][0-9]?$ && $loads =~ ^[0-9]$ && $delay =~ ^(0|[1-9][0-9]*)$ ]] || usage
PATH=$PATH:/usr/sbin:/sbin

# Outside: check the machine, and run this script again as the first process of new namespaces.
if [[ $$ != 1 || -z ${LAB_DISK-} ]]; then
	[[ $EUID == 0 ]] || cannot "sshd and the mounts need root"
	needs=(sshd:openssh-server ssh:openssh-client ip:iproute2 unshare:util-linux setpriv:util-linux)
	((delay == 0)) || needs+=(wirefilter:vde2)
	for need in "${needs[@]}"; do
		command -v "${need%:*}" >/dev/null || cannot "${need%:*} is missing; install the package ${need#*:}"
	done
	unshare --net --mount --pid --fork --mount-proc ip link add name test type bridge ||
		cannot "cannot create namespaces with a bridge; a container must be privileged"

	LAB_DISK=$(mktemp -d /var/tmp/lab-XXXXXXXX)
	export LAB_DISK
	# This shell removes the hosts' files once no process of the lab holds its pipe, however they ended.
	exec 9> >(exec setsid sh -c 'read -r _; rm -rf "$LAB_DISK"' >/dev/null 2>&1)
	# If this script is killed, so is unshare, and the lab's first process gets SIGTERM.
	(
		trap - INT QUIT
		exec setpriv --pdeathsig KILL unshare --net --mount --pid --fork --mount-proc --kill-child=TERM \
			bash "$0" "${arguments[@]}"
	) <&0 &
	lab=$! status=0
	trap : INT # COMMAND gets it from the terminal
	trap 'kill $(cat /proc/$lab/task/$lab/children) 2>/dev/null || :' TERM HUP
	while wait $lab && status=0 || status=$?; kill -0 $lab 2>/dev/null; do :; done
	rm -rf "$LAB_DISK"
	exit $status
fi

# When this process exits, the kernel kills all others at once, and no process would be left to thaw a frozen volume.
# So it first ends the ssh clients, and gives the hosts time to unmount.
finish() {
	for process in /proc/[0-9]*; do
		[[ $process == /proc/1 || ! $process/ns/net -ef /proc/1/ns/net ]] || kill "${process#/proc/}" 2>/dev/null || :
	done
	for _ in {1..150}; do
		grep -qsE '/node[0-9]+ .* - ext4 /dev/loop' /proc/[0-9]*/mountinfo || break
		sleep 0.1
	done
}
trap finish EXIT
trap 'exit 143' TERM HUP
trap : INT

mount -t tmpfs -o mode=755 lab /run
lab=/run/lab
mkdir -p $lab/bin /run/sshd
ssh-keygen -q -t ed25519 -N '' -f $lab/host_key
ssh-keygen -q -t ed25519 -N '' -f $lab/key
echo "10.77.0.* $(cat $lab/host_key.pub)" >$lab/known_hosts
cat >$lab/sshd_config <<END
HostKey $lab/host_key
AuthorizedKeysFile $lab/key.pub
PermitRootLogin prohibit-password
PasswordAuthentication no
KbdInteractiveAuthentication no
PidFile none
MaxStartups 100
SetEnv HOME=$lab "PATH=$PATH"
END
cat >$lab/ssh_config <<END
IdentityFile $lab/key
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile $lab/known_hosts
StrictHostKeyChecking yes
KexAlgorithms curve25519-sha256
Ciphers aes128-gcm@openssh.com
END
printf '#!/bin/sh\nexec %s -F %s "$@"\n' "$(command -v ssh)" $lab/ssh_config >$lab/bin/ssh
chmod +x $lab/bin/ssh

ip -batch - <<END
link set lo up
link add name lab type bridge
address add 10.77.0.254/24 dev lab
link set lab up
END

# add_host NAME NUMBER
add_host() {
	printf 'Host %s\n\tHostName 10.77.0.%d\n' "$1" "$2" >>$lab/ssh_config
	mkdir "$LAB_DISK/$1"
	ip -batch - <<-END
		netns add $1
		link add name $1 type veth peer name eth0 netns $1
		link set $1 master lab up
	END
	ip -n "$1" -batch - <<-END
		link set lo up
		address add 10.77.0.$2/24 dev eth0
		link set eth0 up
	END
	setsid ip netns exec "$1" unshare --uts --pid --fork --mount-proc sh -c \
		'echo $1 >/proc/sys/kernel/hostname && mount --bind "$LAB_DISK/$1" /var/tmp && exec "$2" -D -e -f "$3"' \
		- "$1" "$(command -v sshd)" $lab/sshd_config >"$lab/$1.log" 2>&1 &
	disown
	names+=("$1")
}

# await LOG COMMAND... repeats a command until it succeeds, or else shows the log.
await() {
	for _ in {1..500}; do
		"${@:2}" >/dev/null 2>&1 && return
		sleep 0.02
	done
	cannot "the lab did not start: $(cat "$1")"
}

# add_delay A B routes the packets between two hosts through wirefilter, over a tap device in each.
add_delay() {
	local wire=$lab/wire$1-$2
	# wirefilter cannot parse a URL in its arguments, but it reads one from a file.
	echo "tap://h$1-h$2" >"$wire.a"
	echo "tap://h$2-h$1" >"$wire.b"
	mkfifo "$wire.console" # it exits at the end of its input
	setsid wirefilter -v "$wire.a:$wire.b" -d "$delay" <>"$wire.console" >"$wire.log" 2>&1 &
	disown
	for ends in "$1 $2" "$2 $1"; do
		read -r here there <<<"$ends"
		await "$wire.log" ip link set "h$here-h$there" netns "h$here"
		# The long queue keeps bursts from being dropped while wirefilter waits for a core.
		ip -n "h$here" -batch - <<-END
			link set h$here-h$there txqueuelen 10000 up
			route add 10.77.0.$there dev h$here-h$there src 10.77.0.$here
		END
	done
}

names=()
for ((i = 1; i <= hosts; i++)); do add_host h$i $i; done
for ((i = 1; i <= loads; i++)); do add_host l$i $((100 + i)); done
for ((i = 1; delay > 0 && i <= hosts; i++)); do
	for ((j = i + 1; j <= hosts; j++)); do add_delay $i $j; done
done
for name in "${names[@]}"; do await "$lab/$name.log" grep -q 'listening on 0.0.0.0' "$lab/$name.log"; done

(
	trap - INT QUIT
	PATH=$lab/bin:$PATH exec "$@" 9>&-
) <&0 &
command=$! status=0
while wait $command && status=0 || status=$?; kill -0 $command 2>/dev/null; do :; done
exit $status
