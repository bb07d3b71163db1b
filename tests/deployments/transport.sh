#!/usr/bin/env bash
# Tests TLS with real agents, each in a network namespace that drops UDP. It needs root, ip, nft, tc, socat and openssl.
#
#   tests/deployments/transport.sh BRUIT [CHECK...]
#
# Without names, all checks run but `upgrade`, which needs the latest release as OLD_BRUIT. Each one has its own namespaces.
set -euo pipefail
checks=(voters outage proxies descriptors slow_link rotation migration thirty nat many_behind_nat gateways published_port one_way addresses small_path forgotten_flows)

if [ -z "${TRANSPORT_CHECK:-}" ]; then
    [ $# -gt 0 ] || { sed -n '2,6s/^# \?//p' "$0" >&2; exit 2; }
    binary=$(realpath "$1") status=0
    [ $# -eq 1 ] || checks=("${@:2}")
    for tool in ip nft tc socat openssl; do command -v $tool >/dev/null || { echo "$tool is missing" >&2; exit 2; }; done

    for check in "${checks[@]}"; do
        TRANSPORT_CHECK=$check unshare --net --mount --pid --fork --mount-proc --kill-child "$0" "$binary" | sed "s/^/$check: /" || status=1
    done
    exit $status
fi

binary=$1 manual=$(realpath "$(dirname "$0")/../../docs/tcp-and-tls.md")
mount -t tmpfs none /run
cd /run
ip link add bridge type bridge
ip link set bridge up

tls=(--tls-ca-file ca.crt --tls-cert-file tls.crt --tls-key-file tls.key)
declare -A pids
# TLS is compared with plain UDP and TCP, and migrated from them.
export BRUIT_KEYRING_TEXT=unsealed

fail() { echo "FAILED: $*"; tail -n 8 ./*.log | head -n 100; exit 1; }
millis() { echo $((${EPOCHREALTIME/./} / 1000)); }
on() { ip netns exec "m$1" "${@:2}"; }
ask() { "$binary" --control "/run/m$1.sock" "${@:2}"; }
create_certificates() { eval "$(sed -n '/^openssl /,/^```$/{/^```/!p;}' "$manual")" 2>/dev/null; }

# Creates the hosts 1 to $1, with the addresses 10.0.0.N.
create_hosts() {
    for host in $(seq "$1"); do
        ip netns add "m$host"
        ip link add "v$host" master bridge up type veth peer name eth0 netns "m$host"
        on "$host" sh -c "ip addr add 10.0.0.$host/24 dev eth0 && ip link set eth0 up && ip link set lo up"
        [ -n "${allows_udp:-}" ] || on "$host" nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }; add rule inet t c meta l4proto udp drop'
    done
}

start() {
    ip netns exec "m$1" "$binary" agent --cluster shop --name "m$1" --control "/run/m$1.sock" "${@:2}" >>"m$1.log" 2>&1 &
    pids[$1]=$!
}
start_voter() { start "$1" --voters m1,m2,m3 --state "state$1" --join 10.0.0.1:7946,10.0.0.2:7946 "${@:2}"; }
stop() { kill "-${2:-TERM}" "${pids[$1]}"; wait "${pids[$1]}" 2>/dev/null || true; }

# Waits at most $1 seconds until a command succeeds, and sets $waited to the milliseconds.
within() {
    local began
    began=$(millis)
    until "${@:2}" >/dev/null 2>&1; do
        [ $(($(millis) - began)) -lt $(($1 * 1000)) ] || fail "not within $1 s: ${*:2}"
        sleep 0.05
    done
    waited=$(($(millis) - began))
}
sees() { [ "$(ask "$1" members | grep -cw "$3")" -eq "$2" ]; }

start_voters() {
    for host in 1 2 3; do start_voter "$host" "$@"; done
    for host in 1 2 3; do within 60 ask "$host" health; done
    within 60 ask 1 register put ready yes
}
start_tls_voters() { create_certificates; create_hosts 3; start_voters --transport tls "${tls[@]}"; }

# Holds a lock on a host until `release`, which fails if it was lost.
hold() {
    rm -f held released
    ask "$1" lock job -- sh -c 'touch held; until [ -e released ]; do sleep 0.1; done' >>lock.log 2>&1 &
    holder=$!
    within 60 test -e held
}
release() { touch released; wait "$holder" || fail 'the lock was lost'; }

# Prints how long the other voters need to notice a crash, and a black hole.
measure_detection() {
    stop 3 KILL
    within 15 sees 1 1 down
    local crash=$waited

    start_voter 3 "$@"
    within 60 sees 1 3 alive
    sleep 10
    ip link set v3 nomaster
    within 15 sees 1 1 down
    echo "${2:-udp} detects a crash after $crash ms, and a black hole after $waited ms"

    ip link set v3 master bridge
    for host in 1 2 3; do stop "$host" KILL; done
    rm -r state?
}

voters() {
    start_tls_voters
    hold 2
    ask 3 kv put colour red >/dev/null
    within 10 ask 1 kv get colour
    release
    measure_detection --transport tls "${tls[@]}"

    for host in 1 2 3; do on "$host" nft delete table inet t; done
    start_voters
    measure_detection
}

outage() {
    start_tls_voters
    ip link set v3 nomaster
    sleep 60
    ip link set v3 master bridge

    within 10 timeout 10 "$binary" --control /run/m3.sock lock job -- true
    [ "$waited" -le 10000 ] || fail "the lock took $waited ms"
    echo "a lock is granted $waited ms after an outage of a minute"
}

# Each member is behind a sidecar. Its only seed is a load balancer on the fourth host.
proxies() {
    create_certificates
    create_hosts 4
    on 4 socat TCP-LISTEN:7946,fork,reuseaddr 'SYSTEM:exec socat - TCP\:10.0.0.$(shuf -i 1-3 -n 1)\:7946' 2>/dev/null &

    for host in 1 2 3; do
        on "$host" socat "TCP-LISTEN:7946,bind=10.0.0.$host,fork,reuseaddr" TCP:127.0.0.1:7000 2>/dev/null &
        start "$host" --transport tls "${tls[@]}" --bind 127.0.0.1:7000 --advertise "10.0.0.$host:7946" --join 10.0.0.4:7946
    done
    within 60 sees 1 3 alive
    echo "the cluster has formed after $waited ms"

    # A sole voter must keep waiting for a load balancer on its own host, which may lead to other members.
    on 4 socat TCP-LISTEN:8000,fork,reuseaddr TCP:10.0.0.4:7000 2>/dev/null &
    start 4 --transport tls "${tls[@]}" --bind 10.0.0.4:7000 --advertise 10.0.0.4:7000 --join 10.0.0.4:8000 --voters m4 --state state4
    sleep 25
    ask 4 members >/dev/null
    ! ask 4 health >/dev/null 2>&1 || fail 'a member has taken a load balancer for itself'
}

descriptors() {
    create_certificates
    create_hosts 4
    ulimit -Sn 128
    start_voters --transport tls "${tls[@]}"
    ulimit -Sn 1024

    hold 1
    for host in 1 2; do
        on 4 bash -c "for _ in {1..400}; do exec {fd}<>/dev/tcp/10.0.0.$host/7946; done; sleep 60" &
    done
    for count in {1..12}; do
        ask 1 register put count "$count" >/dev/null || fail 'a register write has failed'
        sleep 1
    done

    release
    ! grep -iE 'suspect|too many open' m?.log || fail 'a member was disturbed'
}

slow_link() {
    start_tls_voters
    tc qdisc add dev v3 root tbf rate 100mbit burst 64kb limit 128kb
    head -c 60000 /dev/urandom >message

    hold 3
    while :; do ask 1 broadcast - <message >/dev/null 2>&1 || sleep 0.1; done &
    sleep 5
    tc qdisc change dev v3 root tbf rate 250kbit burst 4kb limit 32kb
    sleep 30
    release
    echo "the sender has dialled $(ask 1 stats --format prometheus | awk '/^bruit_tcp_dials/ { print $2 }') times"
}

rotation() {
    start_tls_voters
    hold 3
    mkdir new
    (cd new && create_certificates)

    cat new/ca.crt >>ca.crt
    sleep 5
    grep -q 'm2  tls-reloaded reloaded the TLS files' m2.log || fail 'the reload is not logged'
    cp new/tls.crt new/tls.key .
    sleep 5
    cp new/ca.crt .
    sleep 5

    # A restarted member has only the new files.
    stop 1
    start_voter 1 --transport tls "${tls[@]}"
    within 60 ask 1 can-stop
    release
}

migration() {
    create_certificates
    allows_udp=1 create_hosts 3
    start_voters

    local first="--also-accept tls ${tls[*]}" second="--transport tls --also-accept udp ${tls[*]}"
    for options in "$first" "$second" "--transport tls ${tls[*]}" "$second" "$first" ''; do
        for host in 1 2 3; do
            hold $((host % 3 + 1))
            within 60 ask "$host" can-stop
            stop "$host"
            # shellcheck disable=SC2086 # the options are separate words
            start_voter "$host" $options
            within 60 ask "$host" can-stop
            release
        done
    done
}

# Each voter is upgraded while the next one holds a lock.
upgrade() {
    local new=$binary
    binary=$OLD_BRUIT
    create_certificates
    create_hosts 3
    start_voters --transport tls "${tls[@]}"

    for host in 1 2 3; do
        binary=$OLD_BRUIT
        hold $((host % 3 + 1))
        within 60 ask "$host" can-stop
        stop "$host"

        binary=$new
        start_voter "$host" --transport tls "${tls[@]}"
        within 60 ask "$host" can-stop
        within 60 ask "$host" register put upgraded "$host"
        # Only the last upgrade permits a write of several registers.
        result=$(ask "$host" register write --put a 1 --put b 2 2>&1) || true
        [[ $host$result == [12]*'outdated voter'* || $host$result == 3written* ]] || fail "$result"
        release
    done
}

# Moves a host behind source NAT on host 9, as 192.168.N.2. Nothing reaches it except replies.
hide_behind_nat() {
    if ! ip netns list | grep -qw m9; then
        ip netns add m9
        ip link add v9 master bridge up type veth peer name eth0 netns m9
        on 9 sh -c 'ip addr add 10.0.0.9/24 dev eth0 && ip link set eth0 up && sysctl -qw net.ipv4.ip_forward=1'
        on 9 nft 'add table ip n; add chain ip n out { type nat hook postrouting priority 100; }; add rule ip n out oif eth0 masquerade'
    fi
    on "$1" ip link delete eth0 2>/dev/null || true
    on 9 sh -c "ip link add to$1 up type veth peer name eth0 netns m$1 && ip addr add 192.168.$1.1/24 dev to$1"
    on "$1" sh -c "ip addr add 192.168.$1.2/24 dev eth0 && ip link set eth0 up && ip route add default via 192.168.$1.1"
}

# Checks that data passes from each of these hosts to all of them.
exchange() {
    local from to key=key$RANDOM
    for from in "$@"; do within 60 ask "$from" kv put "$key/$from" yes; done
    for from in "$@"; do for to in "$@"; do within 60 ask "$to" kv get "$key/$from"; done; done
    for from in "$@"; do within 60 ask "$from" register put "$key" "$from"; done
}

# Two members can only dial out. One of them holds a lock while all connections are replaced.
nat() {
    create_certificates
    create_hosts 5
    hide_behind_nat 4
    hide_behind_nat 5
    start_voters --transport tls "${tls[@]}"
    for host in 4 5; do start "$host" --transport tls "${tls[@]}" --join 10.0.0.1:7946; done
    within 60 ask 4 health
    echo "a member behind NAT is healthy after $waited ms"
    exchange 1 2 4 5

    hold 4
    for _ in 1 2 3; do echo >>ca.crt; sleep 8; done
    release
    exchange 1 2 4 5
    for host in 1 2 3 4 5; do sees "$host" 5 alive || fail "m$host does not see all members"; done
}

# Twenty members can only dial out. They soon stop dialling each other, and stay alive while the voters restart.
many_behind_nat() {
    create_certificates
    create_hosts 8
    for host in {10..29}; do ip netns add "m$host"; on "$host" ip link set lo up; hide_behind_nat "$host"; done
    on 9 nft 'add chain ip n across { type filter hook forward priority 0; }; add rule ip n across iif != eth0 oif != eth0 drop'

    start_voters --transport tls "${tls[@]}"
    for host in {10..29}; do start "$host" --transport tls "${tls[@]}" --join 10.0.0.1:7946; done
    for host in {10..29}; do within 90 sees "$host" 23 alive; done

    failures() { for host in {10..29}; do ask "$host" stats --format prometheus; done | awk '/^bruit_tcp_dial_failures/ { sum += $2 } END { print sum }'; }
    sleep 200
    local before rate
    before=$(failures)
    sleep 60
    rate=$((($(failures) - before) / 60))
    echo "$rate dials fail each second"
    [ "$rate" -le 4 ] || fail 'the dials do not back off'

    truncate -s 0 m*.log
    for host in 1 2 3; do
        within 60 ask "$host" can-stop
        stop "$host"
        start_voter "$host" --transport tls "${tls[@]}"
        within 60 ask "$host" can-stop
    done
    sleep 30
    ! grep -E 'm[12][0-9] +suspect' m?.log || fail 'a member behind NAT was suspected'
    exchange 1 10 29
}

# Three voters advertise public addresses, and have private seeds. Each row is a transport, and what their gateway does
# with a connection to such an address.
gateways() {
    create_certificates
    create_hosts 4
    on 4 sysctl -qw net.ipv4.ip_forward=1
    for host in 1 2 3; do on "$host" ip route add default via 10.0.0.4; done

    local transport rule
    while read -r transport rule; do
        on 4 nft "flush ruleset; add table ip g; add chain ip g in { type nat hook prerouting priority -100; }
            add chain ip g out { type nat hook postrouting priority 100; }; add rule ip g out masquerade
            add chain ip g early { type filter hook prerouting priority -200; }; add rule ip g $rule"
        for host in 1 2 3; do
            local files=()
            [ "$transport" = tcp ] || files=("${tls[@]}")
            start_voter "$host" --transport "$transport" "${files[@]}" --advertise "198.51.100.$host:7946"
        done

        for host in 1 2 3; do within 90 ask "$host" register put ready yes; done
        exchange 1 2 3
        hold 2
        sleep 20
        release
        echo "$transport works behind: $rule"

        for host in 1 2 3; do stop "$host" KILL; done
        rm -r state?
    done <<'END'
tls early ip daddr 198.51.100.0/24 drop
tls early ip daddr 198.51.100.0/24 meta l4proto tcp reject with tcp reset
tls in dnat to ip daddr map { 198.51.100.1 : 10.0.0.1, 198.51.100.2 : 10.0.0.2, 198.51.100.3 : 10.0.0.3 }
tcp early ip daddr 198.51.100.0/24 drop
END
}

# The same as `nat` without TLS, and with a published port that the member does not advertise.
published_port() {
    create_hosts 4
    hide_behind_nat 4
    on 9 nft 'add chain ip n in { type nat hook prerouting priority -100; }; add rule ip n in iif eth0 tcp dport 7946 dnat to 192.168.4.2'
    start_voters --transport tcp
    start 4 --transport tcp --join 10.0.0.1:7946
    exchange 1 2 4
}

# A firewall admits no connection to a voter. A seed that still sends UDP cannot answer a member behind NAT.
one_way() {
    create_certificates
    create_hosts 5
    on 3 nft add rule inet t c tcp dport 7946 drop
    start_voters --transport tls "${tls[@]}"
    exchange 1 2 3

    hide_behind_nat 5
    start 4 --also-accept tls "${tls[@]}"
    start 5 --transport tls --also-accept udp "${tls[@]}" --join 10.0.0.4:7946
    warns() { { ask "$1" health || true; } | grep -q 'may not reach'; }
    for host in 4 5; do within 30 warns "$host"; done
}

# One member has only IPv6, and one seed responds from another address. Then a bound address disappears.
addresses() {
    create_certificates
    create_hosts 5
    for host in 1 2 3 4; do on "$host" ip addr add "fd00::$host/64" dev eth0 nodad; done
    on 4 ip addr delete 10.0.0.4/24 dev eth0
    on 1 ip addr add 10.0.0.101/24 dev eth0

    start_voters --transport tls "${tls[@]}"
    start 4 --transport tls "${tls[@]}" --join '[fd00::1]:7946'
    start 5 --transport tls "${tls[@]}" --bind 10.0.0.5:7946 --join 10.0.0.101:7946
    exchange 1 2 4 5

    on 5 ip addr delete 10.0.0.5/24 dev eth0
    warns() { { ask 5 health || true; } | grep -q 'no longer has the address'; }
    within 30 warns
}

# The path drops packets above 1,280 bytes silently. Below that, health names the cause.
small_path() {
    create_certificates
    create_hosts 3
    for host in 1 2 3; do
        on "$host" sh -c 'ip link set eth0 gso_max_segs 1 && nft add rule inet t c meta length gt 1280 drop'
    done
    start_voters --transport tls "${tls[@]}"
    head -c 20000 /dev/urandom | ask 1 broadcast - >/dev/null
    exchange 1 2 3

    on 3 nft add rule inet t c meta length gt 600 drop
    stop 3
    start_voter 3 --transport tls "${tls[@]}"
    warns() { { ask 3 health || true; } | grep -q 'open and then stall'; }
    within 60 warns
}

# A firewall silently forgets all connections, twice.
forgotten_flows() {
    create_certificates
    create_hosts 3
    start_voters --transport tls "${tls[@]}" --preset fast
    hold 2
    for _ in 1 2; do
        for host in 1 2 3; do
            for port in $(on "$host" ss -Htn state established dport = 7946 | awk '{ sub(/.*:/, "", $3); print $3 }'); do
                on "$host" nft add rule inet t c tcp dport "$port" drop
            done
        done
        sleep 9
    done
    release
}

# Prints the CPU time that thirty idle members take, after they have started together.
measure_thirty() {
    rm -f m*.log
    for host in {1..30}; do start "$host" --join 10.0.0.1:7946 "$@"; done
    within 90 sees 1 30 alive
    sleep 30
    ! grep -w down m*.log || fail 'a member was marked down'

    cpu_nanos() { for pid in "${pids[@]}"; do cat /proc/"$pid"/task/*/schedstat; done | awk '{ sum += $1 } END { printf "%.0f", sum }'; }
    local before
    before=$(cpu_nanos)
    sleep 20
    echo "${2:-udp} takes $((($(cpu_nanos) - before) / 30 / 20 / 1000)) µs of CPU time for each idle member and second"
    for host in {1..30}; do stop "$host" KILL; done
}

thirty() {
    create_certificates
    create_hosts 30
    measure_thirty --transport tls "${tls[@]}"

    for host in {1..30}; do on "$host" nft delete table inet t; done
    measure_thirty
}

"$TRANSPORT_CHECK"
echo passed
