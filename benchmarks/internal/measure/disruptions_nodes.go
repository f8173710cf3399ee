package measure

import (
	"context"
	"fmt"
	"syscall"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// member is a node of either broker's cluster.
type member struct {
	amqp, mqtt string // host:port
	process    func() *proc.Process
	// start starts the node again, and returns once the next one may stop.
	start func(context.Context) error
}

// end sends a signal, and waits for the process to exit. After SIGTERM it must exit cleanly.
func (m member) end(signal syscall.Signal) error {
	p := m.process()
	p.Signal(signal)
	if code := p.Wait(proc.ClusterTimeout); signal == syscall.SIGTERM && code != 0 {
		return fmt.Errorf("stop a node: %w", p.CheckRunning())
	}
	return nil
}

// members returns the leader and then its followers.
func (c *cluster) members(leader *proc.Node) (all []member) {
	for _, n := range c.leaderFirst(leader) {
		all = append(all, member{
			amqp: n.AMQP, mqtt: n.MQTT, process: func() *proc.Process { return n.Process },
			start: func(ctx context.Context) error {
				if err := n.Start(); err != nil {
					return err
				}
				_, err := c.nodes.AwaitReady(ctx)
				return err
			},
		})
	}
	return all
}

// members returns the nodes. The first counts as the leader, because a fleet declares the publishers' queue there.
func (r *rabbitMQ) members() (all []member) {
	for _, n := range r.Nodes {
		all = append(all, member{
			amqp: n.AMQP, mqtt: n.MQTT, process: func() *proc.Process { return n.Process },
			start: func(ctx context.Context) error { return r.StartNode(ctx, n) },
		})
	}
	return all
}
