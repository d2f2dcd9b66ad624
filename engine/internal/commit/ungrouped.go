package commit

// This file is the syncer without group commit. It exists to measure what group commit gains, and only a build with the
// tag nogroupcommit runs it.

// runRound processes the work that Run has taken from the mailbox.
var runRound = (*Syncer).round

// ungroupedRound is like round, but gives each record its own write and sync. It sends the messages of a Work as soon as
// its records are durable, because waiting for later work would overstate the gain.
func (s *Syncer) ungroupedRound() error {
	all := s.items
	defer func() { s.items = all }()
	for i, w := range all {
		s.items = all[i : i+1]
		s.recs = s.recs[:0]
		for _, record := range w.Records {
			s.recs = append(s.recs[:0], record)
			s.written = 0
			s.began = s.host.Now()
			if err := s.append(); err != nil {
				return err
			}
			if err := s.sync(); err != nil {
				return err
			}
		}
		if err := s.finish(); err != nil {
			return err
		}
	}
	return nil
}
