package engine

// CommandStages holds the time that the commands of all groups spent in each stage. Each command counts once, whatever
// the size of its batch, so a pause weighs as much as the commands that waited for it. Every replica records Disk; the
// others cover the commands that this node proposed.
type CommandStages struct {
	Batch  Latency `json:"batch"`  // until its batch was proposed
	Disk   Latency `json:"disk"`   // from the submission of this node's vote until the log had written it
	Quorum Latency `json:"quorum"` // from the proposal until it was chosen, which includes a quorum's Disk
	Apply  Latency `json:"apply"`  // from then until it was answered
}

// commandStages collects CommandStages. A simulation records none; see histogram.
type commandStages struct{ batch, disk, quorum, apply histogram }

func (s *commandStages) read(reset bool) CommandStages {
	return CommandStages{s.batch.read(reset), s.disk.read(reset), s.quorum.read(reset), s.apply.read(reset)}
}

func (n *Node) timeCommands(commands, batch, quorum, apply int64) {
	if n.driver == nil {
		n.perCommand.batch.recordMany(batch, commands)
		n.perCommand.quorum.recordMany(quorum, commands)
		n.perCommand.apply.recordMany(apply, commands)
	}
}
