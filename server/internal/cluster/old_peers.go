package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/group"
)

// checkVersion refuses a peer that may not understand this node's records. A greeting without a level passes: it comes from a node that has
// no replica of the group, or from one whose first greeting, as a candidate for membership, has passed.
func (n *Node) checkVersion(peer string, theirs *greeting) error {
	if theirs.Level == 0 || theirs.Level >= group.BaseLevel {
		return nil
	}
	err := fmt.Errorf("node %s runs at feature level %d, and this version needs level %d; "+
		"upgrade the cluster to version 0.3.0 first, or stop all nodes and upgrade them together", peer, theirs.Level, group.BaseLevel)
	if n.cfg.Peers.refusals.due(peer) {
		n.logger.Error("refusing a peer of an older version", "node", peer, "error", err)
	}
	return err
}

// refusalLog limits the log lines about a refused peer, which tries again several times a second in every group.
type refusalLog struct {
	mu       sync.Mutex // a leaf lock
	loggedAt map[string]time.Time
}

// due reports whether a refusal of the peer should be logged now. That is the case once a minute.
func (l *refusalLog) due(peer string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.loggedAt[peer]) < time.Minute {
		return false
	}
	if l.loggedAt == nil {
		l.loggedAt = make(map[string]time.Time)
	}
	l.loggedAt[peer] = time.Now()
	return true
}
