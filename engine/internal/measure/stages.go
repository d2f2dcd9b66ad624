package measure

import "github.com/paxbench/paxbench/wire"

// Stages holds a latency histogram for each stage of a group's pipeline. The zero value records nothing.
type Stages struct {
	Queue, Batch, WAL, Quorum, Apply, Learn *Histogram
}

// NewStages returns empty histograms.
func NewStages() Stages {
	return Stages{new(Histogram), new(Histogram), new(Histogram), new(Histogram), new(Histogram), new(Histogram)}
}

// AddStages appends the sums of the groups' histograms.
func AddStages(m *List, groups []Stages) {
	var queue, batch, log, quorum, apply, learn Totals
	for i, s := range groups {
		if i > 0 && s == groups[0] {
			continue // all groups share one set of histograms, which is already counted
		}
		queue.plus(s.Queue.SinceStart())
		batch.plus(s.Batch.SinceStart())
		log.plus(s.WAL.SinceStart())
		quorum.plus(s.Quorum.SinceStart())
		apply.plus(s.Apply.SinceStart())
		learn.plus(s.Learn.SinceStart())
	}
	m.Histogram("queue_seconds", queue, "Leader: from a batch's first command until the batch was cut.")
	m.Histogram("batch_seconds", batch, "Leader: building a batch.")
	m.Histogram("log_seconds", log, "From handing records to the log until they are durable.")
	m.Histogram("quorum_seconds", quorum, "Leader: from proposing a slot until it and all before it are chosen.")
	m.Histogram("apply_seconds", apply, "Leader: from learning that a slot is chosen until its commands are answered.")
	m.Histogram("learn_seconds", learn, "From voting for a slot until it is known to be chosen.")
}

// Commands holds the time that commands spent in each stage. Each command counts once, whatever the size of its batch.
type Commands struct{ Batch, Disk, Quorum, Apply Histogram }

// Answered records the stages of a batch that this node has proposed.
func (c *Commands) Answered(commands, batch, quorum, apply int64) {
	c.Batch.RecordMany(batch, commands)
	c.Quorum.RecordMany(quorum, commands)
	c.Apply.RecordMany(apply, commands)
}

// Written records how long the votes among the records have waited for the log.
func (c *Commands) Written(records []wire.Record, nanos int64) {
	commands := 0
	for i := range records {
		if r := &records[i]; r.Kind == wire.KindAccept {
			commands += wire.TrustedValue(r.Frame).Commands()
		}
	}
	c.Disk.RecordMany(nanos, int64(commands))
}
