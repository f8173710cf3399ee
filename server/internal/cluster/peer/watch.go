package peer

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

const (
	checkEvery = time.Second
	// maxSilence is how many checks or probes in a row may go unanswered.
	maxSilence = 4
	// sharedSilence takes its place on the connection that a node's clients share. They would all be closed, so it outlasts a short cut.
	sharedSilence = 15
	// idleSkips is how many checks a relayed connection without output skips.
	idleSkips = 3
	// Keep-alive probes begin after this much idle time. Relayed connections are many, so they send fewer.
	raftIdle    = time.Second
	relayedIdle = 5 * time.Second
	// raftStall ends a Raft connection whose peer answers but does not read. The kernel probes such a peer less and less often, so a
	// partition that began then would be noticed only after minutes.
	raftStall = 30 * time.Second
)

var errDead = errors.New("the other node's machine has stopped answering")

// watchAs sets the timeouts that suit a service.
func (c *conn) watchAs(service Service) error {
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: relayedIdle, Interval: checkEvery, Count: maxSilence}
	if service == Clients {
		keepAlive.Count = sharedSilence - int(relayedIdle/checkEvery)
		c.hasClients.Store(true)
	}
	if service == Raft {
		keepAlive.Idle = raftIdle
		c.isRaft.Store(true)
		var setErr error
		err := c.raw.Control(func(fd uintptr) { setErr = platform.SetSendTimeout(fd, raftStall) })
		if err := errors.Join(err, setErr); err != nil {
			return err
		}
	}
	return c.tcp.SetKeepAliveConfig(keepAlive)
}

// watch ends dead connections, until the network is closed.
func (n *Network) watch() {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	for chans.Await(n.closed, ticker.C) {
		for _, c := range n.connections() {
			if c.skipChecks > 0 {
				c.skipChecks--
			} else {
				c.check()
			}
		}
	}
}

// check shuts the connection down if it is dead, so that its owner reads and writes errors. It forgets one that its owner has closed.
func (c *conn) check() {
	var state platform.TCPState
	if c.raw.Control(func(fd uintptr) { state = platform.ReadTCPState(fd) }) != nil {
		c.network.forget(c)
		return
	}
	if !state.Pending && !c.isRaft.Load() {
		c.skipChecks = idleSkips
	}
	if state.Unanswered {
		c.silentChecks++
	} else {
		c.silentChecks = 0
	}
	limit := maxSilence * checkEvery
	if c.hasClients.Load() {
		limit = sharedSilence * checkEvery
	}
	// The kernel repeats a probe that it could not send more often, so the counts alone may be reached during a short outage.
	if (c.silentChecks >= maxSilence || state.Probes >= maxSilence) && state.Silence >= limit {
		c.dead.Store(true)
		_ = c.tcp.SetLinger(0) // Close then drops the unsent bytes, which would otherwise arrive long after the partition
		_ = c.raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) })
	}
}
