package sim

import (
	"testing"

	"github.com/paxbench/paxbench/wire"
)

// TestPortRepeatsForwardOnlyIfItSaysSo sends a forwarded block, whole and in pieces, over a network that repeats every
// frame it may. If the transport denies duplicates but makes them, a node rightly trusts the refusal of one copy while
// the leader executes the other, and the schedule reports a false violation of S9.
func TestPortRepeatsForwardOnlyIfItSaysSo(t *testing.T) {
	for _, forward := range []bool{true, false} {
		w := calmWorldWith(t, func(k *Knobs) {
			k.Forward = forward
			k.Repeat = 100
			k.Drop = 0
			k.DroppedKinds = 0
			k.Bandwidth = 0
		})
		w.net.calm = false
		from, to := w.procs[0], w.procs[1]
		send := func(name string, m wire.Message) {
			before := w.counts["frames repeated"]
			from.port.Send(to.id, m.Encode(clusterID))
			if repeated := w.counts["frames repeated"] > before; repeated != from.port.Duplicates() {
				t.Errorf("%s: repeated is %v, but Duplicates returns %v", name, repeated, from.port.Duplicates())
			}
		}

		propose := wire.NewPropose(wire.BlockHeaderSize)
		defer propose.Release()
		propose.Append(wire.AppendBlockHeader(nil, 0, 0, 0, 0, 0))
		wire.SealPropose(propose, clusterID, 1, 1, 0)
		whole := wire.Message{Kind: wire.KindForward, Group: 1, From: from.id, Data: propose.Bytes()}
		send("whole frame", whole)

		frame := whole.Encode(clusterID)
		defer frame.Release()
		half := frame.Len() / 2
		piece := wire.Message{Kind: wire.KindPiece, Group: 1, From: from.id, Slot: 1, Chosen: 1, Total: uint64(frame.Len())}
		piece.Data = frame.Bytes()[:half]
		send("first piece", piece)
		piece.Offset = uint64(half)
		piece.Data = frame.Bytes()[half:]
		send("last piece", piece)
	}
}
