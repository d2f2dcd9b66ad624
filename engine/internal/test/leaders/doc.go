// Package leaders tests who leads: handovers, transfers, balancing and leader jobs.
package leaders
