package modeltest

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/segment"
)

// damageFollower overwrites a record in the oldest full segment of a stopped follower. Its start or its background check must find that.
// Clients notice nothing, so the model does not change.
func damageFollower(r *run) {
	r.attempt(fillHistory) // so that there is a full segment
	c := r.cluster
	r.plan("stop a follower, damage its log, start it, await the repair")
	r.awaitFlush()
	r.expect("exit code of a clean stop", c.spare.Stop(), 0)
	garbage, path := []byte("bit rot"), r.oldestSegment(c.spare)
	data, err := os.ReadFile(path)
	r.must(err)
	copy(data[segment.HeaderSize+segment.BatchHeaderSize+segment.RecordHeaderSize:], garbage)
	r.must(os.Remove(path)) // a backup may have a hard link to it
	r.must(os.WriteFile(path, data, 0o600))
	c.Start(c.t)
	r.within(brokertest.ClusterTimeout, func() string {
		if data, err := os.ReadFile(path); errors.Is(err, fs.ErrNotExist) || err == nil && !bytes.Contains(data, garbage) {
			return ""
		}
		return "the node has not repaired " + path
	})
	c.AwaitReady(c.t)
	if r.groups != nil {
		r.awaitGroups()
	}
	c.repairLog += c.spare.Stderr.String()
	c.lost = c.lostLeaders()
	r.checkAll()
}

// oldestSegment returns the first segment of the group that has the most on a node.
func (r *run) oldestSegment(n *brokertest.Node) string {
	var most []string
	for group := range max(r.groupCount, 1) {
		paths, err := filepath.Glob(filepath.Join(groupFolder(n, group), "log", "*.seg"))
		r.must(err)
		if len(paths) > len(most) {
			most = paths
		}
	}
	return most[0]
}

// isUnexpectedError reports whether a line of a broker's log is an error that the run has not caused.
func (r *run) isUnexpectedError(line string) bool {
	return strings.Contains(line, "level=ERROR") && (r.cluster == nil || !strings.Contains(r.cluster.repairLog, line))
}
