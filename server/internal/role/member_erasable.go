package role

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// erasablePath is where a leader has another node search its log for an erasure. The request's body is the list of the command's arguments.
const erasablePath = "/cluster/erasable"

// maxErasableRequest leaves room for the schemas of a selection.
const maxErasableRequest = 8 << 20

// erasableAt is admin.Config.LogToolAt.
func (m *member) erasableAt(ctx context.Context, node string, out io.Writer, args ...string) error {
	request, _ := json.Marshal(args) // texts always encode
	answer, err := m.relay.Fetch(ctx, relay.Leader{Name: node}, erasablePath, request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	_, err = io.Copy(out, answer.Body)
	return err
}

func (m *member) serveErasable(w http.ResponseWriter, r *http.Request) {
	var args []string
	tool := m.node.settings.Load().LogTool
	if json.NewDecoder(io.LimitReader(r.Body, maxErasableRequest)).Decode(&args) != nil || len(args) == 0 || args[0] != "erasable" || tool == nil {
		http.NotFound(w, r)
		return
	}
	control := http.NewResponseController(w)
	_, _ = control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{}) // a search takes as long as the log is
	_ = control.Flush()
	if err := tool(r.Context(), w, args...); err != nil && r.Context().Err() == nil {
		m.node.logger.Warn("the log could not be searched for an erasure; see 'millrace log verify'") // the error may quote the text to erase
	}
}
