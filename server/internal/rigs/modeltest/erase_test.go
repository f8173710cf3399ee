package modeltest

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/bytesearch"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// A marker is an address in angle brackets that only one body and its copies have. An erasure selects by the address, and the search of
// files looks for the marker, so a longer address in a bystander matches neither.
var markerPattern = regexp.MustCompile(`<[a-z2-7]{8}@ex\.org>`)

// marker returns the marker of the newest message.
func (r *run) marker() string {
	sum := sha256.Sum256(fmt.Append(nil, r.messages))
	return "<" + strings.ToLower(base32.StdEncoding.EncodeToString(sum[:5])) + "@ex.org>"
}

// unmarkedBody returns a new body that no erasure selects by its text.
func (r *run) unmarkedBody() string {
	r.messages++
	return fmt.Sprint("m", r.messages)
}

func isErased(e model.Entry) bool { return e.Erased }

func idOf(m *model.Message) string { return publishing(m).MessageId }

// erasure is a selection by a marker or by an id.
type erasure struct {
	marker, id string
	host       string // empty for all
}

func (e erasure) selects(m *model.Message) bool {
	if e.id != "" {
		return idOf(m) == e.id
	}
	return strings.Contains(strings.ToLower(m.Body+idOf(m)), e.marker)
}

func (e erasure) arguments() (args []string) {
	if args = []string{strings.Trim(e.marker, "<>")}; e.id != "" {
		args = []string{"--message-id", e.id}
	}
	if e.host != "" {
		args = append(args, "--vhost", e.host)
	}
	return args
}

// applyTo erases the messages in a model, and returns them. Their markers must be in no file from then on.
func (e erasure) applyTo(b *model.Broker) (erased []*model.Message, markers []string) {
	erased = b.Erase(e.host, e.selects)
	markers = markerPattern.FindAllString(e.marker+e.id, 1)
	for _, m := range erased {
		markers = append(markers, markerPattern.FindAllString(m.Body, 1)...)
	}
	slices.Sort(markers)
	markers = slices.Compact(markers)
	b.Secrets = append(b.Secrets, markers...)
	return erased, markers
}

// erase erases a message in any state, after it has published a bystander that resembles it. Then it tries a way back.
func erase(r *run) {
	h := r.host()
	all := h.Whereabouts()
	state := pick(r, keys(all)...)
	if r.oneIn(8) {
		r.eraseTwin(h)
		return
	}
	r.eraseMessage(h, pickIf(r, all[state], func(m *model.Message) bool { return markerPattern.MatchString(m.Body) }), state)
}

func (r *run) eraseMessage(h *model.Host, m *model.Message, state string) {
	e := erasure{marker: markerPattern.FindString(m.Body)}
	// An erasure does not find the messages that only a backup has. Other messages with a common id may be among those.
	if id := idOf(m); id != "" && (!r.backsUp || markerPattern.MatchString(id)) && !r.oneIn(4) {
		e = erasure{id: id}
	}
	if r.oneIn(3) {
		e.host = h.Name
	}
	r.publishBystander(e, m)
	r.erase(e, r.m.Hosts[h.Name], m, state)
}

// eraseTwin publishes a body twice, and erases one of the messages by its id.
func (r *run) eraseTwin(h *model.Host) {
	q := pickIf(r, model.Sorted(h.Queues), ofAMQP)
	twin := model.Message{Key: q.Name, Body: r.unmarkedBody(), Persistent: true}
	m := twin
	m.ID = r.marker()
	r.publish(h, m)
	r.check()
	r.ledger.AllowCopy(label(twin.Body))
	r.publish(h, twin)
	r.check()
	r.erase(erasure{id: m.ID}, h, &m, "with a twin")
}

// publishBystander publishes a message that resembles m in its text and its id, and that the erasure must leave.
func (r *run) publishBystander(e erasure, m *model.Message) {
	r.attempt(func(r *run) {
		h, q := r.queue(ofAMQP)
		address := strings.Trim(markerPattern.FindString(m.Body), "<>")
		other := model.Message{Key: q.Name, Persistent: true}
		other.Body = r.unmarkedBody() + " " + r.marker() + " " + fmt.Sprintf(pick(r, "jo%s", "j.%s", "%s.uk", "%sanic"), address)
		switch id := idOf(m); {
		case e.id != "" && markerPattern.MatchString(id):
			other.ID = strings.ToUpper(id)
		case e.id != "" && (e.host == "" || e.host == h.Name):
			other.ID = id + "0"
		case !markerPattern.MatchString(id):
			other.ID = id
		}
		r.publish(h, other)
	})
}

func (r *run) erase(e erasure, h *model.Host, m *model.Message, state string) {
	if r.cluster != nil { // an erasure waits for a node that is down
		r.attempt(startMissingNode)
		h = r.m.Hosts[h.Name]
	}
	stored, wayBack := h.Stores(m), r.chooseWayBack(h, m)
	erased, markers := e.applyTo(r.m)
	if r.backsUp {
		r.skipUnless(stored && !slices.ContainsFunc(erased, func(m *model.Message) bool { return m.Seq != 0 && !r.m.Remembers(m.Seq) && !mayBeColdMessage(m) }))
	}
	r.plan("erase %q, for %s: %s", e.arguments(), label(m.Body), state)
	r.erasures, r.erasedStates[state] = append(r.erasures, pastErasure{e, len(r.log) - 1}), r.erasedStates[state]+1
	r.awaitFlush()
	r.must(r.unfollow()) // it is no member, so the broker rewrites files that it has yet to read
	r.copyLogs()
	for _, m := range erased {
		r.ledger.Erase(label(m.Body))
	}
	if own := markerPattern.FindString(m.Body); stored && own != "" && !mayBeColdMessage(m) {
		r.awaitInFiles(own)
	}
	r.sendErasure(e, stored)
	r.wantInNoFile(markers)
	r.checkAll()
	r.attempt(wayBack)
}

// pastErasure is an erasure that a run has played.
type pastErasure struct {
	erasure
	step int
}

// sendErasure runs the command. It may find nothing only if the messages may have left the log.
func (r *run) sendErasure(e erasure, stored bool) {
	out, stderr, err := r.runCommand(slices.Concat([]string{"erase", "--yes", "--json", "--url", r.adminURL()}, e.arguments(), r.eraseFlags)...)
	var answer struct {
		Messages int
		Complete bool
	}
	if json.Unmarshal(out, &answer) != nil || !answer.Complete || (err != nil || answer.Messages == 0) && (stored || answer.Messages > 0) {
		r.failf("the model expects a complete erasure, but the command says: %v\n%s%s", err, out, stderr)
	}
}

// chooseWayBack returns an undo, a seek or a replay that would bring a message back if it were not erased.
func (r *run) chooseWayBack(h *model.Host, m *model.Message) func(*run) {
	var ways []func(*run, *model.Host)
	for _, l := range h.Losses() {
		if l.Has(m) {
			ways = append(ways, func(r *run, h *model.Host) { r.undo(h, l.Queue.Name, l.Kind) })
		}
	}
	for _, q := range model.Sorted(h.Queues) {
		if start := (moment{time: startOfTime}); q.HasHad(m) && shared(q) {
			ways = append(ways,
				func(r *run, h *model.Host) { r.seek(h, h.Queues[q.Name], start) },
				func(r *run, h *model.Host) { r.replay(h, h.Queues[q.Name], start, r.endOfTime(), byAPI) })
		}
	}
	return func(r *run) { pick(r, ways...)(r, r.m.Hosts[h.Name]) }
}

// nodeFolders returns the data folders of all nodes.
func (r *run) nodeFolders() (all []string) {
	if r.cluster == nil {
		return []string{r.dir}
	}
	for _, n := range r.cluster.Nodes {
		if _, err := os.Stat(n.Dir); err == nil { // an operation may have deleted it
			all = append(all, n.Dir)
		}
	}
	return all
}

func (r *run) filesWith(marker string) (files []string) {
	r.eventually(func() string {
		var err error
		if files, err = bytesearch.Files(marker, r.nodeFolders()...); err != nil { // the broker may be replacing a file
			return err.Error()
		}
		return ""
	})
	return files
}

// awaitInFiles shows that the search can see a message before it is erased.
func (r *run) awaitInFiles(marker string) {
	r.eventually(func() string {
		if len(r.filesWith(marker)) == 0 {
			return "the model has a message with " + marker + ", but no file has"
		}
		return ""
	})
}

func (r *run) wantInNoFile(markers []string) {
	for _, marker := range markers {
		if files := r.filesWith(marker); len(files) > 0 {
			r.failf("the model has erased %s, but it is in %v", marker, files)
		}
	}
}
