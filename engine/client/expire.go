package client

// expire adds the requests whose deadline has passed to the given list of failures, and ends a pause that is over. It
// returns the time of the next deadline. mu must be held.
//
// It resends nothing. A node answers every request as long as the connection is up, so a copy would only wait behind
// the original and slow the link down further.
func (c *Client) expire(now int64, lost *failures) (next int64) {
	next = never
	_, shortage := c.obstacles()
	unsent := errLateUnsent
	if c.link == nil {
		unsent = errLateNoLeader
	}
	unsent, refused, sent := late(shortage, unsent), late(shortage, errLateRefused), lateSent(shortage)
	c.expireWindow(now, lost, &next, refused, sent)
	for i, b := range c.late {
		lost.add(b, b.outcome(unsent, refused, sent))
		c.late[i] = nil
	}
	c.late = c.late[:0]
	if b := c.open; b != nil && c.queue.count < c.c.QueueBlocks/2 && c.aged(b.deadline, now, &next) {
		c.queue.push(b)
		c.open = nil
	}
	for _, q := range c.openQueries {
		if q != nil && c.aged(q.deadline, now, &next) {
			c.closeQuery(q)
		}
	}
	for n := c.queue.count; n > 0; n-- {
		b := c.queue.pop()
		if b.deadline <= now {
			lost.add(b, b.outcome(unsent, refused, sent))
			continue
		}
		next = min(next, b.deadline)
		c.queue.push(b)
	}
	if b := c.open; b != nil {
		if b.deadline <= now {
			lost.add(b, unsent)
			c.open = nil
		} else {
			next = min(next, b.deadline)
		}
	}
	c.expireQueries(now, lost, unsent)
	for _, q := range c.queries {
		next = min(next, q.deadline)
	}
	if len(lost.blocks) > 0 {
		c.signalSpace()
	}
	if had := len(c.orphans); had > 0 {
		if c.expireOrphans(now, &next); len(c.orphans) < had {
			c.flush()
		}
	}
	if c.paused && now >= c.pauseEnd {
		c.resume(now)
	}
	if c.paused {
		next = min(next, c.pauseEnd)
	}
	return next
}

// aged reports whether a block with the given deadline must take no more requests, because they would get too little of
// their timeout. If not, it lowers *next to the time when that will be so.
func (c *Client) aged(deadline, now int64, next *int64) bool {
	at := c.c.closesAt(deadline)
	if at > now {
		*next = min(*next, at)
	}
	return at <= now
}

// expireWindow fails the in-flight blocks that have timed out. mu must be held.
func (c *Client) expireWindow(now int64, lost *failures, next *int64, refused, sent error) {
	for i := range c.window.count {
		b := c.window.at(i)
		if b == nil {
			continue
		}
		if b.deadline <= now {
			if b.awaited {
				c.abandon(b, now)
			}
			lost.add(b, b.outcome(errLateUnsent, refused, sent))
			continue
		}
		*next = min(*next, b.deadline)
	}
	for _, b := range lost.blocks {
		c.removeFromWindow(b)
	}
}

// oldestRequest returns the send time and the size of the oldest request that awaits a reply on the current connection.
// The time is never if there is none. mu must be held.
func (c *Client) oldestRequest() (sent int64, size int) {
	if sent = never; c.openSent != 0 {
		sent = c.openSent
	}
	for i := range c.window.count {
		if b := c.window.at(i); b != nil && b.awaited && b.on == c.link && b.lastSent < sent {
			sent, size = b.lastSent, b.frame.Len()
		}
	}
	for _, q := range c.queries {
		if q.awaited && q.on == c.link && q.lastSent < sent {
			sent, size = q.lastSent, len(q.body)
		}
	}
	return sent, size
}
