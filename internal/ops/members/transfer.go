package members

import (
	"context"
	"errors"
	"fmt"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/client"
	"github.com/paxbench/paxbench/internal/adminapi"
	"github.com/paxbench/paxbench/wire"
)

// Transfer asks the current leader to transfer leadership to the given node, and retries until that node leads. Retries
// are needed because another node may win the election, and a newly elected leader cannot transfer immediately. It
// returns the line to print.
func (c *Cluster) Transfer(ctx context.Context, to wire.NodeID) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var why error
	for {
		node, err := c.FindLeader(ctx, c.group())
		if err == nil {
			leads := fmt.Sprintf("node %d leads", to)
			if node.Groups > 1 {
				leads += fmt.Sprintf(" group %d; the other groups are unchanged", c.group())
			}
			var s engine.Status
			if node.Ask(ctx, c.group(), "status", &s) == nil && s.Mode != "" && s.Mode != "multi" {
				// The other modes have no leader, although every node reports itself as one.
				node.Close()
				return c.withoutLeader(ctx, node.Members, to, s.Mode)
			}
			if node.Leader == to && node.Node == to {
				return leads, node.Close()
			}
			var body []byte
			body, err = node.AdminOf(ctx, c.group(), fmt.Sprintf("transfer %d", to))
			node.Close()
			if err == nil && node.Leader == node.Node {
				// trust only the leader's answer; a follower may report a leader that is gone
				return leads, nil
			}
			if errors.Is(err, client.ErrForbidden) {
				return "", err
			}
			switch {
			case node.Leader != node.Node && !errors.Is(err, client.ErrInvalid):
				err = errors.New("no leader answers, so leadership cannot be transferred; 'paxbench status' shows why")
			case errors.Is(err, context.DeadlineExceeded):
				err = fmt.Errorf("node %d has not become the leader within --timeout %s, but still may; 'paxbench status' "+
					"shows who leads", to, c.Timeout)
			default:
				err = adminapi.ChangeReason(body, err)
			}
		}
		if !retry(ctx, err, &why) {
			return "", why
		}
	}
}

// withoutLeader handles the transfer command in a mode that has no leader. It succeeds if the target node answers, so
// that the same restart script works in every mode.
func (c *Cluster) withoutLeader(ctx context.Context, members map[wire.NodeID]string, to wire.NodeID,
	mode string) (string, error) {
	addr, member := members[to]
	if !member {
		return "", fmt.Errorf("node %d is not a member", to)
	}
	for _, a := range append([]string{addr}, c.Addrs...) {
		if r := c.Identify(ctx, a, c.group()); r.Err == nil && r.Close() == nil && r.Node == to {
			return fmt.Sprintf("nothing was changed: in mode %s every node takes commands, including node %d", mode, to), nil
		}
	}
	return "", fmt.Errorf("node %d does not answer at %s", to, addr)
}
