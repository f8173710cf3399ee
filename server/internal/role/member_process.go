package role

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// processPath is where a node asks another for the figures of its process.
const processPath = "/cluster/process"

func (m *member) process() monitor.Process {
	cfg := m.node.settings.Load()
	return monitor.MeasureProcess(uint64(cfg.MemoryLimit), cfg.Broker.Alarms.DiskFree)
}

func (m *member) serveProcess(w http.ResponseWriter, _ *http.Request) {
	_ = json.NewEncoder(w).Encode(m.process()) // the other node may have disconnected
}

// processOf is admin.Config.ProcessOf.
func (m *member) processOf(ctx context.Context, node string) (p monitor.Process, ok bool) {
	answer, err := m.relay.Fetch(ctx, relay.Leader{Name: node}, processPath, nil)
	if err != nil {
		return p, false
	}
	defer answer.Body.Close()
	ok = answer.StatusCode == http.StatusOK && json.NewDecoder(answer.Body).Decode(&p) == nil
	return p, ok
}
