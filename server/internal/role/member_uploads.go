package role

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/offsite/shipper"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

const (
	// linesPath is where a node asks another from which lines of a continuous backup its data folder descends.
	linesPath = "/cluster/backup-lines"
	// linesTimeout limits the wait for the answer.
	linesTimeout = 2 * time.Second
)

// uploadingGroup connects the shipper of one group to the cluster. It implements shipper.Cluster.
type uploadingGroup struct {
	member *member
	first  *cluster.Node // group 0's replica
	number int
	own    atomic.Pointer[cluster.Node] // this group's replica, once Line has found it
}

func (m *member) uploading(group int) shipper.Cluster {
	return &uploadingGroup{member: m, first: m.groups.Node(0), number: group}
}

// Line implements shipper.Cluster. A group that the layout does not know yet may have been recovered, and must not write to the old line.
func (g *uploadingGroup) Line() string {
	if g.own.Load() == nil {
		g.own.Store(g.member.groups.Node(g.number))
	}
	layout, own := g.first.Layout(), g.own.Load()
	if own == nil || g.number > 0 && layout.Place(g.number).Cluster != own.ClusterID() {
		return ""
	}
	return layout.Lines(g.first.ClusterID())[0]
}

// Ancestors implements shipper.Cluster. It asks all nodes, because only the founder's folder is older than the cluster.
func (g *uploadingGroup) Ancestors(ctx context.Context) ([]string, error) {
	m := g.member
	answers := m.askLines(ctx) // without a parent, the shipper asks again
	own, err := groupdir.Lines(m.node.data)
	recovered := groupdir.MarkEnded(g.first.Layout().Lines(g.first.ClusterID())[1:])
	return slices.Concat(recovered, own, strings.Fields(string(bytes.Join(answers, []byte(" "))))), err
}

// askLines returns the other nodes' answers to linesPath. That of a node that fails is nil.
func (m *member) askLines(ctx context.Context) [][]byte {
	nodes := m.withoutSelf(m.roster.Names())
	ctx, cancel := context.WithTimeout(ctx, linesTimeout)
	defer cancel()
	answers := make([][]byte, len(nodes))
	var asking sync.WaitGroup
	for i, name := range nodes {
		asking.Go(func() {
			if answer, err := m.post(ctx, relay.Leader{Name: name}, linesPath, nil); err == nil {
				answers[i] = answer
			}
		})
	}
	asking.Wait()
	return answers
}

// Groups implements shipper.Cluster. After a restore, the folder has groups that the cluster has yet to form.
func (g *uploadingGroup) Groups() int {
	present, _ := groupdir.List(g.member.node.data) // the layout alone is right at all other times
	return max(g.first.Layout().Count(), len(present))
}

// Stopping implements shipper.Cluster.
func (g *uploadingGroup) Stopping() bool { return g.member.running.Err() != nil }

func (m *member) serveLines(w http.ResponseWriter, _ *http.Request) {
	lines, err := groupdir.Lines(m.node.data)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = io.WriteString(w, strings.Join(lines, " ")) // the other node may have disconnected
}
