package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/lines"
	"github.com/millrace-mq/millrace/tools/republish"
)

// lineReader presents JSON lines or plain lines as archives, so that they are selected, planned and sent like those. Another archive begins
// where the group changes, and between a queue's contents and published messages.
type lineReader struct {
	from     lines.Reader
	delivery *delivery
	vhost    string // of lines that name none

	current  *lines.Message
	head     archive.Head
	archives int
	records  roaring64.Bitmap // of the lines so far that come from the current log
	last     segment.LSN

	messages, mayRepeat     uint64         // the latter have headers for deduplication
	largest, largestLine    int            // body
	rerouted, firstRerouted int            // lines whose edited route is not used
	suspects                map[string]int // the first line with each user_id
}

func newLineReader(s *archiveSource, in io.Reader) *lineReader {
	r := &lineReader{delivery: s.delivery, vhost: "/", archives: 1, suspects: make(map[string]int)}
	if s.plain {
		r.from = lines.NewPlain(in)
	} else {
		r.from = lines.NewJSON(in)
	}
	if len(s.selected.VHosts) == 1 {
		r.vhost = s.selected.VHosts[0]
	}
	return r
}

// Head implements messageReader.
func (r *lineReader) Head() archive.Head { return r.head }

// Archives implements messageReader.
func (r *lineReader) Archives() int { return r.archives }

// Next implements messageReader.
func (r *lineReader) Next() (*archive.Message, error) {
	m, err := r.from.Next()
	if r.messages == 0 && errors.Is(err, lines.ErrNotJSON) {
		err = fmt.Errorf("not a message archive or JSON lines: %w", err)
	}
	if err != nil {
		return nil, err
	}
	r.current, m.VHost = m, cmp.Or(m.VHost, r.vhost)
	r.messages++
	head := archive.Head{Source: strconv.FormatUint(m.Group, 10)}
	if m.Held {
		head.Content = archive.Held
	}
	if head.Source != r.head.Source || head.Content != r.head.Content || m.LSN < r.last {
		r.head, r.archives = head, r.archives+1
		r.records.Clear()
	}
	r.link(m)
	return &m.Message, nil
}

// link names a copy's nearest original among the lines. The records between the two may have been left out, by a filter or by jq.
func (r *lineReader) link(m *lines.Message) {
	switch i := slices.IndexFunc(m.Originals, func(lsn segment.LSN) bool { return r.records.Contains(uint64(lsn)) }); {
	case i >= 0:
		m.Original = m.Originals[i]
	case len(m.Originals) > 0 && m.Flags&segment.FlagForwarded != 0 && m.LSN != r.last: // jq may have split one message into several
		m.Original = m.Originals[0]
	}
	r.last = m.LSN
	r.records.Add(uint64(m.LSN))
}

// pass gives the current message to fn, and names its line in an error.
func (r *lineReader) pass(fn func(*archive.Message) error) error {
	m := r.current
	err := r.checkRoute(m)
	if err == nil {
		if !r.delivery.config.LeavesOut(&m.Message) {
			r.inspect(m)
		}
		err = fn(&m.Message)
	}
	if err == nil || errors.As(err, new(*client.Closed)) || errors.As(err, new(*client.Refused)) { // the broker may mean an earlier message
		return err
	}
	return lines.At(m.Line, err)
}

// checkRoute makes sure that the line or a flag says where a message goes. A line without a routing key gets the name of its queue.
func (r *lineReader) checkRoute(m *lines.Message) error {
	d := r.delivery
	d.setDefaultRoute(&r.head)
	route := &d.config.Route
	switch {
	case m.VHostDeleted && !namesHost(d.url):
		return fmt.Errorf("virtual host %q was deleted, and another has its name now: name the destination's in the URL", m.VHost)
	case route.Queues && (slices.Contains(m.Queues, "") || len(m.Queues) == 0 && !m.HasKey):
		return errors.New("it names no queue")
	case m.HasKey:
	case route.Queues:
		m.Key = m.Queues[0]
	case route.Queue != "":
		m.Key = route.Queue
	case route.Exchange == nil && route.Key == nil && m.Exchange == "":
		return errors.New("it has no exchange, routing_key or queue; use --to-queue or --to-exchange")
	}
	return nil
}

// explain names the line for whose size or user the broker has refused the rehearsal.
func (r *lineReader) explain(err error) error {
	closed, ok := errors.AsType[*client.Closed](err)
	if !ok {
		return err
	}
	for user, line := range r.suspects {
		if refusal.NamesUserID(closed.Text, user) {
			return lines.At(line, err)
		}
	}
	if refusal.NamesSize(closed.Text, r.largest) {
		return lines.At(r.largestLine, err)
	}
	return err
}

// inspect notes what explain and warn need to know of a message.
func (r *lineReader) inspect(m *lines.Message) {
	const maxSuspects = 1000
	if len(m.Body) > r.largest {
		r.largest, r.largestLine = len(m.Body), m.Line
	}
	header, _ := amqp.ParseHeader(m.Header) // it has just been encoded
	if user := string(header.UserID()); user != "" && len(r.suspects) < maxSuspects {
		r.suspects[user] = cmp.Or(r.suspects[user], m.Line)
	}
	if m.Rerouted && r.delivery.config.Route.Queues {
		r.rerouted, r.firstRerouted = r.rerouted+1, cmp.Or(r.firstRerouted, m.Line)
	}
	if r.delivery.config.Route == (republish.Route{}) && history.HasDeduplicationHeaders(&header) {
		r.mayRepeat++
	}
}

// check refuses input that would not do what it says, after all lines have been read.
func (r *lineReader) check() error {
	const listedByDefault = 10
	json, ok := r.from.(*lines.JSON)
	switch {
	case !ok:
	case json.Unknown != nil:
		return json.Unknown
	case r.messages == 0 && json.Skipped > 0:
		return fmt.Errorf("the input has no messages, only %s", units.Count(json.Skipped, "other record"))
	case r.messages == listedByDefault && json.Listed > r.messages:
		return fmt.Errorf("the input has %d of the queue's %d messages; 'log queue --limit 0' prints all. To import only these, remove the line with the totals",
			r.messages, json.Listed)
	case r.rerouted > 0:
		return fmt.Errorf("line %d: the edited routing_key or exchange does not route the message, because the line names its queue (%s in all); "+
			"delete the field queue, or use --as-published", r.firstRerouted, units.Count(r.rerouted, "line"))
	case r.mayRepeat > 0:
		display.Warn(r.delivery.command, "queues may drop %s as already received; --to-queue and --to-queues bypass deduplication", units.Count(r.mayRepeat, "message"))
	}
	return nil
}
