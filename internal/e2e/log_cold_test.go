package e2e_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// allEvents is how many messages the stream "events" of a coldLog has. Those from bundledEvents on were published in bundles.
const (
	allEvents     = 200
	bundledEvents = 100
)

// coldLog is a broker whose stream "events" has most of its messages in a folder. The log has lost all of those, and keeps a few of the
// same time for the queue "kept". The stream "copies" has the even ones before bundledEvents too.
type coldLog struct {
	*brokertest.Broker
	t           *testing.T
	target, api string
	flags       []string
}

func eventBody(n int) string { return fmt.Sprintf("event-%03d-%20000s", n, ".") }

func newColdLog(t *testing.T, flags ...string) *coldLog {
	brokertest.NeedsProcess(t)
	l := &coldLog{t: t, target: t.TempDir(), api: fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))}
	l.flags = slices.Concat([]string{"--segment-size", "256KiB", "--backup-to", l.target, "--http", l.api}, withStreams, flags)
	l.Broker = brokertest.Start(t, t.TempDir(), l.flags...)
	l.Operate(t, "policy", "set", "cold", "^(events|copies)$", "local-bytes=10000")
	c := l.Connect(t)
	c.ConfirmMode()
	for _, name := range []string{"events", "copies", "kept"} {
		_, err := c.QueueDeclare(name, true, false, false, false, map[bool]amqp.Table{true: {"x-queue-type": "stream"}}[name != "kept"])
		c.Must(err)
	}
	for key, queues := range map[string][]string{"0": {"events", "copies", "kept"}, "even": {"events", "copies"}, "odd": {"events"}} {
		for _, name := range queues {
			c.Must(c.QueueBind(name, key, "amq.direct", false, nil))
		}
	}
	for n := range bundledEvents {
		key := []string{"even", "odd"}[n%2]
		if n%20 == 0 {
			key = "0"
		}
		c.SendConfirmed("amq.direct", key, amqp.Publishing{DeliveryMode: 2, MessageId: fmt.Sprint("e", n), Body: []byte(eventBody(n))})
		if n%25 == 24 { // so that there are several fragments
			l.awaitLocal("events", 16)
		}
	}
	c.Disconnect()
	s := streamtest.Dial(t, l.StreamAddress(t), "/")
	s.Must(wire.DeclarePublisher, uint8(0), "", "events")
	for first := bundledEvents; first < allEvents; first += 5 {
		var entries []bundle.Entry
		for n := first; n < first+5; n++ {
			entries = append(entries, streamtest.Entry(uint64(n), streamtest.Data(eventBody(n))))
		}
		s.Publish(entries...)
	}
	s.HangUp()
	l.awaitLocal("events", 30)
	l.awaitLocal("copies", 30)
	return l
}

// awaitLocal waits until the number of a stream's local messages is within a limit.
func (l *coldLog) awaitLocal(stream string, most int) {
	brokertest.Eventually(l.t, "the move to the cold part", func() bool {
		var state struct {
			Messages int
			Cold     int `json:"cold_messages"`
		}
		check(l.t, json.NewDecoder(strings.NewReader(l.must("log queue "+stream+" --json").Stdout)).Decode(&state))
		return state.Cold > 0 && state.Messages <= most
	})
}

// compact removes the history, and leaves the broker stopped.
func (l *coldLog) compact() {
	l.Stop()
	l.must("log compact")
}

func (l *coldLog) start() { l.Broker = brokertest.Start(l.t, l.Dir, l.flags...) }

// run runs a command on the data folder, unless it names another source.
func (l *coldLog) run(line string) brokertest.Result {
	if !strings.Contains(line, "--url") && !strings.Contains(line, "--backup") {
		line += " --data " + l.Dir
	}
	return brokertest.Run(l.t, strings.Fields(line)...)
}

func (l *coldLog) must(line string) brokertest.Result {
	l.t.Helper()
	got := l.run(line)
	if got.Code != 0 {
		l.t.Fatalf("%s: exit code %d: %s", line, got.Code, got.Stderr)
	}
	return got
}

func eventNames(first, end, step int) (names []string) {
	for n := first; n != end; n += step {
		names = append(names, fmt.Sprintf("event-%03d", n))
	}
	return names
}

var eventName = regexp.MustCompile(`event-\d{3}`)

// want checks the messages that a command prints, and that it warns of nothing.
func (l *coldLog) want(line string, names []string) {
	l.t.Helper()
	got := l.must(line)
	var found []string
	for printed := range strings.Lines(got.Stdout) {
		if name := eventName.FindString(printed); name != "" {
			found = append(found, name)
		}
	}
	if !slices.Equal(found, names) || got.Stderr != "" || strings.Contains(got.Stdout, "history_gap") {
		l.t.Errorf("%s: got %v, want %v; %s", line, found, names, got.Stderr)
	}
}

// wantQueue takes all messages of a queue, and checks them.
func (l *coldLog) wantQueue(queue string, first, end int) {
	l.t.Helper()
	c := l.Connect(l.t)
	defer c.Disconnect()
	var bodies []string
	for n := first; n < end; n++ {
		bodies = append(bodies, eventBody(n))
	}
	c.WantBodies(queue, bodies...)
}

// coldEvent is a line of cat.
type coldEvent struct {
	LSN, Offset uint64
	Time        string
}

func (l *coldLog) events() (all []coldEvent) {
	for line := range strings.Lines(l.must("log cat --queue events --kind publish --json").Stdout) {
		var e coldEvent
		check(l.t, json.Unmarshal([]byte(line), &e))
		all = append(all, e)
	}
	return all
}

// objectsWith returns the fragments that contain a text.
func (l *coldLog) objectsWith(text string) (paths []string) {
	check(l.t, filepath.WalkDir(filepath.Join(l.target, "cold"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if err == nil { // without a key, an object has one S2 block between its header and its checksum
			content, err = s2.Decode(nil, content[25:len(content)-4])
		}
		if bytes.Contains(content, []byte(text)) {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func TestLogToolsReadTheColdPartOfAStream(t *testing.T) {
	t.Parallel()
	keys := filepath.Join(t.TempDir(), "keys")
	check(t, os.WriteFile(keys, []byte(strings.Repeat("1", 64)), 0o600))
	l := newColdLog(t, "--backup-key-file", keys)
	all, archive := eventNames(0, allEvents, 1), filepath.Join(t.TempDir(), "archive")
	wantHeld := func(at string, end int) {
		t.Helper()
		if got := l.must("log export --queue events --json --force -o " + archive + at); !strings.Contains(got.Stdout, fmt.Sprintf(`"messages":%d,`, end)) {
			t.Errorf("export%s: %s, want %d messages", at, got.Stdout, end)
		}
	}

	// The log still has the history.
	l.want("log cat --queue events", all)
	events := l.events()
	wantHeld(" --held", allEvents)
	wantHeld(fmt.Sprint(" --at ", events[90].LSN), 91)
	if got := l.must(fmt.Sprint("log explain ", events[1].LSN)).Stdout; !strings.Contains(got, "cold part") || !strings.Contains(got, "still in the queue") {
		t.Errorf("explain says:\n%s", got)
	}
	if got := l.must("log cat --kind drop").Stdout + l.must("log cat --kind topology,to-cold").Stdout; strings.Contains(got, "  drop") ||
		!strings.Contains(got, "  to-cold") || !strings.Contains(got, `"first_local_offset":`) {
		t.Errorf("cat says:\n%s", got)
	}

	l.compact()
	for i, e := range l.events()[:allEvents] {
		if e.Offset != uint64(i) && (i%20 != 0 || i >= bundledEvents) || e.LSN != events[i].LSN { // the log has those of "kept", with several queues
			t.Fatalf("message %d is %+v, and was %+v", i, e, events[i])
		}
	}
	l.want("log cat --queue events", all)
	l.want("log cat --queue copies", eventNames(0, bundledEvents, 2))
	l.want("log cat --queue copies --queue events", all)
	l.want(fmt.Sprintf("log cat --queue events --from %d --to %d", events[33].LSN, events[70].LSN), all[33:71])
	l.want("log cat --queue events --body event-12 --limit 3", all[120:123])
	l.want("log search event --queue events --limit 0 --json", eventNames(allEvents-1, -1, -1))
	l.want(fmt.Sprint("log search event --queue events --limit 7 --json --to ", events[23].LSN), eventNames(23, 16, -1))
	l.want("log search event-007 --queue events --json", all[7:8])
	wantSuggestion := func(search string, names []string) {
		t.Helper()
		_, suggested, _ := strings.Cut(l.must(search).Stdout, "run 'millrace ")
		l.want(strings.Replace(strings.TrimSuffix(suggested, "'.\n"), "ann@", "ann:secret@", 1), names) // a suggestion has no password
	}
	wantSuggestion("log search event-007 --queue events", all[7:8])
	wantHeld(" --held", allEvents)
	wantHeld("", allEvents)
	if got := l.must("log cat --json"); !strings.Contains(got.Stderr, "cold part") || !strings.Contains(got.Stdout, `"cold_left_out":true`) {
		t.Errorf("without --queue, cat says %q", got.Stderr)
	}
	l.run(fmt.Sprint("log explain ", events[1].LSN)).WantRefusal(t, 1, "cold part")
	if got := l.must(fmt.Sprint("log explain ", events[20].LSN)).Stdout; strings.Contains(got, "had left") {
		t.Errorf("explain says:\n%s", got)
	}

	l.start()
	apitest.Do(t, "PUT", "http://guest:guest@"+l.api+"/api/users/ann", `{"password":"secret","tags":"management"}`)
	l.Operate(t, "permission", "set", "ann", "^$", "^$", "^copies$")
	asGuest, asAnn := "http://guest:guest@"+l.api, "http://ann:secret@"+l.api
	l.want("log cat --queue events --url "+asGuest, all)
	l.want("log cat --queue copies --url "+asAnn, eventNames(0, bundledEvents, 2))
	l.want("log search event-008 --json --queue copies --url "+asAnn, all[8:9])
	wantSuggestion("log search event-007 --queue events --cold-from "+l.target, all[7:8])
	wantSuggestion("log search event-008 --queue copies --url "+asAnn, all[8:9])
	l.run("log cat --queue events --url "+asAnn).WantRefusal(t, 1, "no queue")
	l.want("log cat --queue events --backup "+l.target+" --key-file "+keys, all)

	l.Operate(t, "queue", "declare", "again")
	l.must("replay --queue events --held --to-queue again --flat-out")
	l.wantQueue("again", 0, allEvents)
	apitest.Do(t, "POST", "http://guest:guest@"+l.api+"/api/replay/%2f", `{"queue":"events","to_queue":"again"}`)
	l.wantQueue("again", 0, allEvents)

	l.Operate(t, "queue", "delete", "events", "--yes")
	l.want("log cat --queue events", all)
	l.Operate(t, "undo", "--queue", "events", "--yes")
	l.want("log cat --queue events", all)
	wantHeld(" --held", allEvents)
}

func TestLogToolsReportAColdPartThatTheyCannotRead(t *testing.T) {
	t.Parallel()
	l := newColdLog(t)
	l.compact()
	events := l.events()
	check(t, os.Remove(filepath.Join(l.Dir, "cold-target")))
	if got := l.must("log cat --queue events --json"); !strings.Contains(got.Stderr, "--cold-from") || !strings.Contains(got.Stdout, `"cold_left_out":true`) {
		t.Errorf("without a target, cat says %q", got.Stderr)
	}
	l.want("log cat --queue events --cold-from "+l.target, eventNames(0, allEvents, 1))
	l.start()

	oldest := l.objectsWith("event-001")[0]
	for _, harm := range []func() error{func() error { return os.WriteFile(oldest, []byte("damaged"), 0o600) }, func() error { return os.Remove(oldest) }} {
		check(t, harm())
		for _, command := range []string{"log cat", "log search event-001", "log export -o -"} {
			l.run(command+" --queue events").WantRefusal(t, 1, "the cold part of stream events cannot be read")
		}
		for _, line := range []string{"erase event-001", "erase event-001 --json"} {
			if got := l.run(line); got.Code != 1 || !strings.Contains(got.Stdout, "cannot be read") {
				t.Errorf("%s says %+v", line, got)
			}
		}
	}
	// A later range does not need the object.
	l.want(fmt.Sprint("log cat --queue events --from ", events[bundledEvents].LSN), eventNames(bundledEvents, allEvents, 1))
	first := slices.IndexFunc(events, func(e coldEvent) bool { return e.Time > events[bundledEvents].Time })
	l.want("log cat --queue events --from "+events[first].Time, eventNames(first, allEvents, 1))
}

func TestEraseReachesColdMessages(t *testing.T) {
	t.Parallel()
	l := newColdLog(t)
	l.compact()
	l.start()
	erased, original := []int{2, 33, bundledEvents + 7}, l.objectsWith("event-002")
	var contents [][]byte
	for _, path := range original {
		content, err := os.ReadFile(path)
		check(t, err)
		contents = append(contents, content)
	}
	for _, n := range erased {
		name := fmt.Sprintf("event-%03d", n)
		if len(l.objectsWith(name)) == 0 {
			t.Fatalf("no fragment has %s", name)
		}
		if n == 33 {
			l.must("erase --message-id e33 --yes")
		} else {
			l.must("erase " + name + " --yes")
		}
		if paths := l.objectsWith(name); len(paths) > 0 {
			t.Errorf("%s is still in %v", name, paths)
		}
	}
	var bodies, names []string
	for n := range allEvents {
		if !slices.Contains(erased, n) {
			bodies, names = append(bodies, eventBody(n)), append(names, fmt.Sprintf("event-%03d", n))
		}
	}
	for i, path := range original { // the replaced fragments come back, and their rewrites are lost
		rewrites, _ := filepath.Glob(filepath.Join(filepath.Dir(path), filepath.Base(path)[:20]+"-*"))
		for _, rewrite := range rewrites {
			check(t, os.Remove(rewrite))
		}
		check(t, os.WriteFile(path, contents[i], 0o600))
	}
	l.want("log cat --queue events", names)
	c := l.Connect(t)
	c.Prefetch(allEvents)
	c.NewConsumer("events", brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": "first"}}).WantBodies(bodies...)
}

func TestAnUndoReturnsWhatAPolicyTookFromAColdStreamExceptErasedMessages(t *testing.T) {
	t.Parallel()
	l := newColdLog(t, "--retain-bytes", "256KiB")
	l.must("policy set scratch ^ev max-length-bytes=1000 stream-max-segment-size-bytes=1000 --priority 5 --apply-to streams --yes")
	brokertest.Eventually(t, "the removal", func() bool {
		var q struct{ Messages int }
		askLocally(t, l.Broker, "GET", "/api/queues/%2f/events", nil, &q)
		return q.Messages <= 5
	})
	l.run("undo --queue events --yes").WantRefusal(t, 1, "correct the policy first")
	c := l.Connect(t)
	c.ConfirmMode()
	brokertest.Eventually(t, "the end of the history", func() bool {
		c.SendConfirmed("", "kept", amqp.Publishing{DeliveryMode: 2, Body: make([]byte, 200_000)})
		return strings.Contains(l.run("log cat --queue events --kind publish --json").Stdout, "history_gap")
	})
	c.Disconnect()
	l.must("erase event-033 --yes")
	if paths := l.objectsWith("event-033"); len(paths) > 0 {
		t.Errorf("the erased message is still in %v", paths)
	}

	l.must("policy set scratch ^ev max-length-bytes=2000000 --priority 5 --apply-to streams")
	if got := l.run("undo --queue events --yes"); got.Code != 1 || strings.Contains(got.Stdout, "Done") || !strings.Contains(got.Stdout, "length limit") {
		t.Errorf("under a limit, the undo says %+v", got)
	}
	l.must("policy delete scratch")
	if got := l.must("undo --queue events --yes"); !strings.HasSuffix(got.Stdout, "Done.\n") {
		t.Errorf("the undo says %+v", got)
	}
	l.Process.Kill()
	l.start()
	var bodies []string
	for n := range allEvents {
		if n != 33 {
			bodies = append(bodies, eventBody(n))
		}
	}
	c = l.Connect(t)
	c.Prefetch(allEvents)
	c.NewConsumer("events", brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": "first"}}).WantBodies(bodies...)
}

func TestExplainSaysThatAColdMessageIsBack(t *testing.T) {
	t.Parallel()
	l := newColdLog(t)
	wantEnd := func(when, pattern string) {
		t.Helper()
		if got := l.must("log explain --message-id e1").Stdout; !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
			t.Errorf("%s: want %s, got\n%s", when, pattern, got)
		}
	}
	const back = `deleted with the queue.*restored to the queue by the undo.*still in the queue[^\n]*\n$`
	for _, loss := range [][2]string{{"queue delete events --yes", "undo --queue events --yes"}, {"vhost delete / --yes", "undo --vhost / --yes"}} {
		l.must(loss[0])
		wantEnd("after "+loss[0], `deleted with the queue[^\n]*\n$`)
		l.must(loss[1])
		wantEnd("after "+loss[1], back)
	}
}
