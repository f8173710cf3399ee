package role

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/server/internal/role/relay"
)

// erasablePath is where a leader has another node search its log for an erasure. Nodes of the last release fix the format, because
// they may be members: the request is a list of the query's parameters as "--name=value", and the answer is an [api.EraseSearch].
const erasablePath = "/cluster/erasable"

// maxErasableRequest leaves room for the schemas of a selection.
const maxErasableRequest = 8 << 20

// erasableAt is admin.Config.LogToolAt.
func (m *member) erasableAt(node string) logquery.Runner {
	return func(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
		answer, err := m.relay.Fetch(ctx, relay.Leader{Name: node}, erasablePath, encodeErasable(q))
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		found := new(api.EraseSearch)
		if err := json.NewDecoder(answer.Body).Decode(found); err != nil {
			return err
		}
		return emit(logquery.Frame{Erasable: found})
	}
}

func (m *member) serveErasable(w http.ResponseWriter, r *http.Request) {
	q, err := decodeErasable(io.LimitReader(r.Body, maxErasableRequest))
	tool := m.node.settings.Load().LogTool
	if err != nil || tool == nil {
		http.NotFound(w, r)
		return
	}
	control := http.NewResponseController(w)
	_, _ = control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{}) // a search takes as long as the log is
	_ = control.Flush()
	err = tool(r.Context(), q, func(f logquery.Frame) error {
		if f.Erasable == nil {
			return nil
		}
		return json.NewEncoder(w).Encode(f.Erasable)
	})
	if err != nil && r.Context().Err() == nil {
		m.node.logger.Warn("the log could not be searched for an erasure; see 'millrace log verify'") // the error may quote the text to erase
	}
}

func encodeErasable(q *logquery.Query) []byte {
	parameters, list := q.Values(), []string{string(logquery.Erasable)}
	parameters["broker-schema"] = q.Decoding.Library
	parameters.Del(logquery.Argument)
	if q.Group.Given {
		parameters.Set("group", q.Group.String())
	}
	if len(q.Linked) > 0 {
		linked, _ := json.Marshal(q.Linked) // numbers and bytes always encode
		parameters.Set("linked", string(linked))
		parameters.Set("only-linked", strconv.FormatBool(q.OnlyLinked))
	}
	for name, values := range parameters {
		for _, value := range values {
			list = append(list, "--"+name+"="+value)
		}
	}
	if len(q.Phrases) > 0 {
		list = append(append(list, "--"), q.Phrases...)
	}
	request, _ := json.Marshal(list) // texts always encode
	return request
}

func decodeErasable(request io.Reader) (*logquery.Query, error) {
	var list []string
	if err := json.NewDecoder(request).Decode(&list); err != nil || logquery.First(list) != string(logquery.Erasable) {
		return nil, cmp.Or(err, errors.ErrUnsupported)
	}
	q := logquery.New(logquery.Erasable)
	q.Scope = logquery.WholeLog
	flags := q.Flags()
	flags.Var(&q.Group, "group", "")
	flags.StringArrayVar(&q.Decoding.Library, "broker-schema", nil, "")
	flags.Func("linked", "", func(text string) error { return json.Unmarshal([]byte(text), &q.Linked) })
	flags.BoolVar(&q.OnlyLinked, "only-linked", false, "")
	flags.SetOutput(io.Discard)
	err := flags.Parse(list[1:])
	return q, cmp.Or(err, q.SetArguments(flags.Args()))
}
