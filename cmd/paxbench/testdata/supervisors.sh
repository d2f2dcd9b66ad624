# Stand-ins for the programs that the recipes in docs/operate/backup.md call, so that a test can run a recipe as written.
# A volume is a directory in volumes/. running/N links to the volume on which node N was last started. $PROGRAM is the
# real paxbench. An unknown command fails.
unknown() { echo "no stand-in for: $*" >&2; exit 64; }
run_on() { ln -sfn "$PWD/volumes/$2" "running/$1"; }
date() { echo >>clock; wc -l <clock; } # a test runs several recipes in one second

# restore_into VOLUME ARGS... runs paxbench with VOLUME mounted at /data.
restore_into() { local dir=$PWD/volumes/$1; shift; mkdir -p "$dir"; "$PROGRAM" "${@//\/data/$dir}"; }
paxbench() { "$PROGRAM" "$@"; }

systemctl() {
  [ "$*" = "start paxbench" ] || unknown systemctl "$@"
  run_on "$HOST" "host$HOST/paxbench"
}

docker() {
  [ "$1 $2 $3" = "compose -f deploy/compose.yaml" ] || unknown docker "$@"
  shift 3
  local n COMPOSE_PROJECT_NAME=$(sed -n 's/^name: //p' deploy/compose.yaml)
  if [ -e deploy/.env ]; then . deploy/.env; fi
  if [ "$1" = -p ]; then COMPOSE_PROJECT_NAME=$2; shift 2; fi
  case "$*" in
  "run --rm -T n"*) restore_into "${COMPOSE_PROJECT_NAME}_$4" "${@:5}" ;;
  "down --remove-orphans") if [[ $(readlink running/1) == */"$COMPOSE_PROJECT_NAME"_n1 ]]; then rm running/*; fi ;;
  "down --volumes") rm -rf running/* volumes/"$COMPOSE_PROJECT_NAME"_* ;;
  "up -d")
    [ ! -L running/1 ] || { echo "the ports are in use" >&2; return 1; }
    for n in 1 2 3; do run_on $n "${COMPOSE_PROJECT_NAME}_n$n"; done ;;
  *) unknown docker "$@" ;;
  esac
}

kubectl() {
  local n text
  case "$*" in
  "apply -f -")
    text=$(cat)
    n=pods/$(sed -n 's/^  name: \(paxbench-restore-.*\)/\1/p' <<<"$text")
    [ ! -e "$n" ] || { echo "a pod is immutable" >&2; return 1; }
    echo "$text" >"$n" ;;
  "attach -i "*) # its exit code is not the container's
    if restore_into $(sed -n 's/.*claimName: \(.*\)}/\1/p' "pods/$3") \
      $(sed -n '/args:/,/stdin:/s/^ *- //p' "pods/$3" | tr -d '"'); then touch "pods/$3.succeeded"; fi ;;
  "wait pod -l app=paxbench-restore --for=condition=Ready "*) ls pods/paxbench-restore-{1,2,3} ;;
  "wait pod -l app=paxbench-restore --for=jsonpath={.status.phase}=Succeeded "*) ls pods/*-{1,2,3}.succeeded ;;
  "delete pod -l app=paxbench-restore") rm -f pods/* ;;
  "delete statefulset paxbench "*) rm -f running/* ;;
  "delete pvc -l app=paxbench") rm -rf volumes/* ;;
  "apply -f deploy/kubernetes.yaml")
    [ ! -L running/1 ] || { echo "volumeClaimTemplates is immutable" >&2; return 1; }
    text=$(sed -n '/volumeClaimTemplates/,$s/^ *name: //p' deploy/kubernetes.yaml)
    grep -q "{name: $text, mountPath: /data}" deploy/kubernetes.yaml || { echo "$text is not mounted" >&2; return 1; }
    for n in 1 2 3; do run_on $n "$text-paxbench-$n"; done ;;
  *) unknown kubectl "$@" ;;
  esac
}
