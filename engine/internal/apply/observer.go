package apply

import (
	"bytes"

	"github.com/paxbench/paxbench/internal/adminapi"
)

// observed returns the observer's section of a snapshot, which is empty without an observer.
func (a *Applier) observed() []byte {
	if a.c.Observer == nil {
		return nil
	}
	return a.c.Observer.Save()
}

// forObserver returns req without its prefix, if it is a query for the observer.
func (a *Applier) forObserver(req []byte) ([]byte, bool) {
	if a.c.Observer == nil {
		return nil, false
	}
	return bytes.CutPrefix(req, []byte(adminapi.ObserverPrefix))
}
