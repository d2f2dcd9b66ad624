package host

import "context"

// volumeData is the node's data directory within its volume. Unlike the volume's root, it can be renamed or removed.
const volumeData = "data"

type volumeRequest struct {
	Index  int // in agent.volumes
	Action string
}

var volumeActions = map[string]func(*volume) error{
	"power off": (*volume).powerOff, "remount": (*volume).remount, "freeze": (*volume).freeze, "thaw": (*volume).thaw,
}

var opVolume = define("volume", func(a *agent, q volumeRequest, _ *stream) (none, error) {
	a.mu.Lock()
	v := a.volumes[q.Index]
	a.mu.Unlock()
	return none{}, volumeActions[q.Action](v)
})

// remoteVolume is a Volume that an agent serves.
type remoteVolume struct {
	host  *remote
	index int
}

func (v remoteVolume) PowerOff(ctx context.Context) error { return v.do(ctx, "power off") }
func (v remoteVolume) Remount(ctx context.Context) error  { return v.do(ctx, "remount") }
func (v remoteVolume) Freeze(ctx context.Context) error   { return v.do(ctx, "freeze") }
func (v remoteVolume) Thaw(ctx context.Context) error     { return v.do(ctx, "thaw") }

func (v remoteVolume) do(ctx context.Context, action string) error {
	return opVolume.do(ctx, v.host, volumeRequest{v.index, action})
}
