package snapshotter

// Steps lets a simulator run the work of a Keeper's goroutines one step at a time. Snapshot writes still go through
// Host.Go.
type Steps struct {
	k     *Keeper
	r     *Receiver
	sends []*send // transfers in progress
}

// Steps switches the keeper to stepping mode, in which it starts no goroutines. Call it before any other method.
func (k *Keeper) Steps() *Steps {
	k.steps = &Steps{k: k}
	return k.steps
}

// Chunks returns the number and total size of the chunks waiting to be written.
func (p *Steps) Chunks() (items, bytes int) { return p.r.box.Len() }

// ReceiveDue reports whether a chunk is ready to be handled. It is false while a local snapshot is being written.
func (p *Steps) ReceiveDue() bool {
	items, _ := p.r.box.Len()
	return items > 0 && !p.k.Busy()
}

// Receive handles the chunks that have arrived.
func (p *Steps) Receive() {
	if !p.ReceiveDue() {
		return
	}
	for _, f := range p.r.box.Swap(nil) {
		if !p.k.stopping() && !p.k.Busy() {
			p.r.chunk(f)
		}
		p.r.release(f)
	}
}

// Sends returns the number of transfers in progress. Peers also counts the recently finished ones.
func (p *Steps) Sends() int { return len(p.sends) }
func (p *Steps) Peers() int { return len(p.k.sends.byPeer) }

// SendDue reports whether a transfer has work to do, not counting retries.
func (p *Steps) SendDue() bool {
	for _, x := range p.sends {
		if x.file == nil && !p.k.awaits(x) || x.file != nil && len(x.acks) > 0 {
			return true
		}
	}
	return false
}

// Send advances all transfers. Set retry if Retry has passed since it was last set.
func (p *Steps) Send(retry bool) {
	kept := p.sends[:0]
	for _, x := range p.sends {
		if over, err := p.send(x, retry); over {
			p.k.finish(x, err)
		} else {
			kept = append(kept, x)
		}
	}
	clear(p.sends[len(kept):])
	p.sends = kept
}

func (p *Steps) send(x *send, retry bool) (over bool, err error) {
	if x.file == nil {
		if p.k.awaits(x) {
			return false, nil
		}
		if err := p.k.open(x); err != nil {
			return true, err
		}
	}
	for len(x.acks) > 0 {
		if err := p.k.acked(x, <-x.acks); err != nil {
			return true, err
		}
	}
	if retry {
		if err := p.k.retry(x); err != nil {
			return true, err
		}
	}
	if err := p.k.push(x); err != nil {
		return true, err
	}
	return x.file.Done(), nil
}

// Close aborts all incoming and outgoing transfers.
func (p *Steps) Close() error {
	p.r.drop()
	err := p.r.parts.Close()
	for _, x := range p.sends {
		p.k.finish(x, ErrStopping)
	}
	return err
}
