package modeltest

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// The ledger gets what clients have sent and received. The model only says whether a message has a route, where the
// protocol does not.

// wholeHistory lets the ledger read the log at the end.
var wholeHistory = []string{"--segment-size", "1MiB", "--retain-bytes", "1GiB"}

func newLedger() *conservation.Ledger {
	return conservation.NewLedger(func(body []byte) string { return label(string(body)) })
}

// confirmedIf enters a routed message in the ledger if the broker has confirmed it.
func (r *run) confirmedIf(confirmed bool, m model.Message) {
	switch {
	case !confirmed || m.Body == "":
	case r.killFollows: // the record of a transient message or of a duplicate is not synced before the confirm
		r.ledger.Watch(label(m.Body))
	default:
		r.ledger.Confirm(label(m.Body), m.ID, m.Header, fmt.Sprint(m.Sequence))
	}
}

// acceptedIf is confirmedIf for an answer that does not say whether the messages were routed. The log keeps only a share of the
// unroutable ones.
func (r *run) acceptedIf(accepted bool, h *model.Host, messages ...model.Message) {
	for _, m := range messages {
		if h.Routes(m) {
			r.confirmedIf(accepted, m)
		} else if accepted && m.Body != "" {
			r.ledger.Watch(label(m.Body))
		}
	}
}

// noteVerdict enters a consumer's verdict in the ledger if it asks for a removal.
func (r *run) noteVerdict(h *model.Host, q *model.Queue, verdict model.Verdict) {
	if verdict == model.Reject || verdict == model.Decline && q.RejectsDeclined() {
		r.ledger.Ask(h.Name, q.Name, conservation.Rejection)
	}
}

// noteRequest enters a request to the API in the ledger if it asks for a removal.
func (r *run) noteRequest(method, path string, body any) {
	parts := strings.Split(path, "/")
	fields, _ := body.(object)
	if len(parts) < 2 || fields["dry_run"] == true {
		return
	}
	host, _ := url.PathUnescape(parts[1])
	queue := "*"
	if parts[0] == "queues" && len(parts) > 2 {
		queue, _ = url.PathUnescape(parts[2])
	}
	switch strings.Join(append([]string{method, parts[0]}, parts[min(3, len(parts)):]...), " ") {
	case "DELETE vhosts", "DELETE queues":
		r.ledger.Ask(host, queue, conservation.Deletion)
	case "DELETE queues contents":
		r.ledger.Ask(host, queue, conservation.Purge)
	case "POST queues waiting cancel":
		r.ledger.Ask(host, queue, conservation.Cancellation)
	case "POST queues seek":
		r.ledger.Ask(host, queue, conservation.Seek)
	case "POST transactions rollback":
		r.ledger.Ask(host, queue, conservation.Rollback)
	case "POST undo":
		r.ledger.Ask(host, queue, conservation.Undo)
	}
}

// noteSession enters the removals that an MQTT client asks for when it connects.
func (r *run) noteSession(name deviceName, c model.Connection) {
	queues := "mqtt-subscription-" + name.id + "*"
	if isWorker(name.id) {
		queues = "mqtt-shared-*" // each ends with its last subscription
	}
	if !c.Stored || isWorker(name.id) {
		r.ledger.Allow(name.host, queues, conservation.Deletion)
	} else if c.CleanStart {
		r.ledger.Ask(name.host, queues, conservation.Deletion)
	}
}

// dirs returns the data folder of each group's leader.
func (r *run) dirs() (dirs []string) {
	if r.groups == nil {
		return []string{r.dir}
	}
	for _, g := range r.groups.settled {
		dirs = append(dirs, r.cluster.Node(g.Leader).Dir)
	}
	return dirs
}

// copyLogs gives the ledger the new records. It must be called before the broker has written a whole history.
func (r *run) copyLogs() {
	r.copiedAt = len(r.log)
	for group, dir := range r.dirs() {
		r.copyLog(group, dir)
	}
}

func (r *run) copyLog(group int, dir string) {
	r.eventually(func() string { // the broker may be replacing a file
		if err := r.ledger.ReadLog(group, dir); err != nil {
			return err.Error()
		}
		return ""
	})
}

// conserve disconnects all clients, and runs the conservation check. The model does not describe the broker after that.
func (r *run) conserve() {
	r.log = append(r.log, "the conservation check")
	r.watchdog.Reset(stepTimeout)
	r.closeClients(func(string) bool { return true })
	fates, err := r.ledger.Check(context.Background(), r.underTest())
	r.must(err)
	if n := fates[conservation.Transient]; n > 0 && r.script != nil && !r.modelled {
		r.failf("%d messages were in a queue that is not durable, although the script declares none", n)
	}
	for fate, n := range fates {
		r.fates[fate] += n
	}
}

func (r *run) underTest() conservation.Broker {
	dial := func(host string) (*amqp.Connection, error) { return amqp.Dial(uri(r.entry().amqp, host)) }
	return conservation.Broker{Request: r.tryRequest, Dial: dial, Dirs: r.dirs(), Timeout: 3 * r.timeout} // a drain has many steps
}

func uri(address, host string) string {
	return fmt.Sprintf("amqp://%s:%[1]s@%s/%s", model.Admin, address, url.PathEscape(host))
}

// tryRequest asks the API, and does not end the run if that fails.
func (r *run) tryRequest(method, path, body string) ([]byte, error) {
	answer, err := r.client(model.Admin, model.Admin).Fetch(context.Background(), method, "/api/"+path, body)
	return []byte(answer), err
}
