package inspect_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/logtest"
	"github.com/millrace-mq/millrace/wal"
)

// randomLog writes all that a scan treats specially.
type randomLog struct {
	*logtest.Writer
	*rand.Rand
	queues   map[string]segment.QueueID
	branches segment.QueueID
	set      *segment.RouteSet
	messages []segment.LSN
	data     string
	files    []wal.SegmentInfo

	noRestores bool
	contents   int // how many were made
}

var (
	writtenWords  = []string{"order-4711", "14711", "Müller", "M\\u00fcller", "M\xfcller", "PAYMENT declined", "plant\\/7", "Иванов"}
	searchedWords = []string{"4711", "müller", "declined payment", "plant/7", "иванов", "tenant north", "7", "absent"}
)

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func (l *randomLog) snapshot() []*segment.Batch {
	entries := []amqp.Table{{"op": "vhost.create", "name": "/"}}
	for _, name := range slices.Sorted(maps.Keys(l.queues)) {
		entries = append(entries, amqp.Table{
			"op": "queue.declare", "name": name, "id": int64(l.queues[name]), "durable": true, "exclusive": false, "auto_delete": false, "arguments": amqp.Table{},
		})
	}
	var payload []byte
	for _, e := range entries {
		e["vhost"] = uint32(1)
		payload = append(binary.LittleEndian.AppendUint32(payload, uint32(len(e.Raw()))), e.Raw()...)
	}
	var b segment.Batch
	b.Append(segment.KindTopologySnapshot, 0, 0, 0, payload)
	return []*segment.Batch{&b}
}

func (l *randomLog) content() (header, body []byte, flags segment.Flags) {
	note := "none"
	if l.IntN(20) == 0 {
		note = oneOf(l.Rand, writtenWords...)
	}
	body = fmt.Appendf(nil, "{\"pad\":\"%*s\",\"note\":\"%s\",\"total\":%d}", l.IntN(3000), "", note, l.IntN(1000))
	p := amqp.Properties{DeliveryMode: amqp.Persistent, ContentType: "application/json", Headers: amqp.Table{"tenant": "south"}}
	l.contents++
	p.MessageID = fmt.Sprint("m", l.contents%3000) // some repeat
	switch l.IntN(60) {
	case 0:
		var packed bytes.Buffer
		w, _ := gzip.NewWriterLevel(&packed, gzip.HuffmanOnly)
		fmt.Fprintf(w, "%1000s", oneOf(l.Rand, writtenWords...))
		w.Close()
		p.ContentEncoding, body = "gzip", packed.Bytes()
	case 1:
		p.ContentType, body = "text/plain; charset=utf-16le", []byte("4\x007\x001\x001\x00")
	case 2:
		p.Headers = amqp.Table{"tenant": "north", "order": int32(4711)}
	case 3: // the second is cut off
		p.ContentType, body = "application/msgpack", []byte(oneOf(l.Rand, "\x81\xa5total\xcd\x12\x67", "\x81\xa5total\xcd"))
	case 4:
		p.Headers["BCC"], flags = []any{"plant.7"}, segment.FlagBlindCopies
	}
	return amqp.AppendHeader(nil, uint64(len(body)), &p), body, flags
}

func (l *randomLog) publish(b *segment.Batch) {
	header, body, flags := l.content()
	head := segment.PublishHead{VHost: 1, Flags: flags, Header: header, Keys: amqp.MakeKeys("shop", oneOf(l.Rand, "a.b", "a.c"))}
	if id := l.queues[oneOf(l.Rand, "a", "a", "a", "b", "b", "again", "late")]; id != 0 {
		head.Queues = []segment.QueueID{id}
	} else {
		head.Flags |= segment.FlagUnroutable
	}
	switch n := l.IntN(50); {
	case n == 0:
		head.Set = l.set
	case n == 1:
		var builder bundle.Builder
		entries, stream := streamtest.Numbered(4709, 4714), []segment.QueueID{l.queues["stream"]}
		builder.Describe("guest", "", entries)
		head, body = segment.PublishHead{VHost: 1, Queues: stream, Streams: stream, Keys: amqp.MakeKeys("", "stream"), Bundle: builder.Description}, nil
		for _, e := range entries {
			body = append(body, e.Data...)
		}
		head.Header = amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{DeliveryMode: amqp.Persistent})
	case n == 2:
		held := schema.BranchRecord{Kind: schema.BranchHeld, ID: schema.XID(1, "g", "b"), Messages: 1}
		held.Queues, held.Keys, held.Header, held.Body = []uint64{uint64(l.queues["a"])}, head.Keys, header, body
		body = held.AppendTo(nil)
		head = segment.PublishHead{VHost: 1, Queues: []segment.QueueID{l.branches}, Keys: amqp.MakeKeys("", held.Kind.String())}
		head.Header = amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{})
	case n < 15 && len(l.messages) > 0:
		head.Flags, head.Link = head.Flags|segment.FlagDeadLettered, segment.Link{Original: oneOf(l.Rand, l.messages...)}
	}
	head.BodySize = len(body)
	b.BeginPublish(&head)
	b.AppendBody(body)
	b.EndPublish()
}

// restore logs what an undo or a seek does.
func (l *randomLog) restore(queue string, lsn segment.LSN) {
	if l.noRestores {
		return
	}
	var list segment.RestoreList
	list.Add(segment.Restored{LSN: lsn})
	l.Add(func(b *segment.Batch) {
		b.Append(segment.KindTopology, 0, 1, 0, amqp.Table{"op": schema.RestoreQueue, "vhost": uint32(1), "name": queue, "id": int64(l.queues[queue])}.Raw())
		b.AppendRestore(0, 1, l.queues[queue], &list)
	})
}

func (l *randomLog) fill(w *logtest.Writer) {
	const batches = 600
	l.Writer = w
	for _, name := range []string{"a", "b", "again", "stream"} {
		l.queues[name] = w.Queue(name)
	}
	l.branches = segment.QueueID(w.Change(amqp.Table{"op": "keeper.declare", "exchange": "", "keeps": schema.BranchPurpose}))
	l.set = &segment.RouteSet{ID: 1, Queues: []segment.QueueID{l.queues["a"], l.queues["b"]}}
	for i := range batches {
		l.messages = append(l.messages, w.Add(func(b *segment.Batch) {
			for range 1 + l.IntN(12) {
				l.publish(b)
			}
		}))
		switch n := l.IntN(200); {
		case i == batches*9/10:
			l.queues["late"] = w.Queue("late")
		case n == 0:
			w.DeleteQueue("again", l.queues["again"])
			delete(l.queues, "again")
			l.queues["again"] = w.Queue("again")
		case n == 1:
			l.restore("b", oneOf(l.Rand, l.messages...))
		case n < 40:
			w.Settle(l.queues["a"], segment.SettleAck, oneOf(l.Rand, l.messages...))
		}
	}
	l.restore("late", oneOf(l.Rand, l.messages...))
}

func writeRandomLog(t *testing.T, seed int) *randomLog { return new(randomLog).write(t, seed) }

// write writes a log, and compacts its first files if the seed is odd.
func (l *randomLog) write(t *testing.T, seed int) *randomLog {
	l.Rand, l.queues = rand.New(rand.NewPCG(uint64(seed), 0)), map[string]segment.QueueID{}
	size := []int64{256 << 10, 2 << 20, 2 << 20, 512 << 10}[seed%4]
	l.data = logtest.WriteWith(t, wal.Config{SegmentSize: size, Catalogue: l.snapshot}, func(w *logtest.Writer) {
		l.fill(w)
		if seed%2 == 1 {
			w.Compact(1+l.IntN(2), func(lsn segment.LSN) bool { return lsn%7 != 0 })
		}
	})
	l.files = filesOf(t, l.data)
	return l
}

func filesOf(t *testing.T, data string) []wal.SegmentInfo {
	reader, err := wal.OpenReader(filepath.Join(data, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	return reader.Files()
}

// command returns a random command. Without skipping it reads every block, and so finds all damage.
func (l *randomLog) command(skipping bool) []string {
	args := oneOf(l.Rand, []string{"cat", "--json"}, []string{"cat"}, []string{"stat", "--json"},
		[]string{"search", "--json", "--limit=0", oneOf(l.Rand, searchedWords...)}, []string{"search", "--json", oneOf(l.Rand, searchedWords...)})
	when := func() string {
		return oneOf(l.Rand, l.files...).MaxTime.Add(-time.Millisecond).Format(time.RFC3339Nano)
	}
	choices := [][]string{
		{"--selector=body.total > 900", "--selector=tenant = 'north'", "--header=BCC", "--key=plant.*", "--body=4711", "--body-regexp=ll.r", "--exchange=shop", "--unroutable"},
		{fmt.Sprint("--from=", oneOf(l.Rand, l.messages...)), fmt.Sprint("--to=", oneOf(l.Rand, l.messages...)), "--from=" + when(), "--to=" + when(), "--limit=70", "--where=size > 2000"},
		{"--decode-as=auto", "--vhost=/"},
	}
	if skipping && l.IntN(6) == 0 { // it skims the log for restores
		args = []string{"export", "-o", "-"}
	}
	if skipping {
		choices = append(choices, []string{
			"--queue=a", "--queue=b", "--queue=again", "--queue=late", "--queue=stream", "--kind=ack,transaction", fmt.Sprint(scopeFlag, uint64(l.queues["b"])),
		})
	}
	if skipping && l.IntN(5) == 0 { // these skim the log for acks
		args = oneOf(l.Rand, []string{"stat", "--json", "--by=headers.tenant,outcome.result,body.total,headers.BCC"}, []string{"outcomes", "--json"})
	}
	for _, flags := range choices {
		if l.IntN(5) < 3 {
			args = append(args, oneOf(l.Rand, flags...))
		}
	}
	if !skipping && args[0] == "search" { // it reads before its range only for the topology of candidates, and a plain scan has more of those
		args = append(args, "--from=1", "--limit=0")
	}
	return args
}

// flipByte damages a file.
func flipByte(t *testing.T, path string, at int64) {
	data, err := os.ReadFile(path)
	if err == nil {
		data[at] ^= 0x10
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// scopeFlag stands for the scope of a user who may read one queue. No command has it.
const scopeFlag = "--scope="

func scopedQuery(t *testing.T, args []string) *logquery.Query {
	q := logquery.New(logquery.View(args[0]))
	flags := q.Flags()
	id := flags.Uint64("scope", 0, "")
	if q.View == logquery.Export {
		flags.StringP("output", "o", "", "")
	}
	if err := cmp.Or(flags.Parse(args[1:]), q.SetArguments(flags.Args())); err != nil {
		t.Fatal(args, err)
	}
	q.Scope.Queues = map[uint64]int64{*id: 0}
	return q
}

// scanWith returns all that a command prints. Of an archive it returns the messages, since its head has the time of the export.
func scanWith(t *testing.T, workers int, data string, args ...string) (code int, printed string) {
	var out, errOut strings.Builder
	ctx, root := logscan.WithWorkers(t.Context(), workers), command.Root("test", tools.LogCommand(tools.Offline{}))
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, scopeFlag) }) {
		frames, err := logtest.Ask(ctx, data, scopedQuery(t, args))
		for _, f := range frames {
			out.Write(f.Out)
			if f.Warning != nil {
				fmt.Fprintln(&errOut, f.Warning.Text)
			}
		}
		if err != nil {
			code = command.ExitFailed
			fmt.Fprintln(&errOut, err)
		}
	} else {
		code = command.Run(ctx, root, command.Streams{Out: &out, Err: &errOut}, slices.Concat([]string{"log"}, args, []string{"--data", data}))
	}
	if args[0] != "export" {
		return code, out.String() + strings.Join(slices.Sorted(strings.Lines(errOut.String())), "") // faults are listed as they are met
	}
	var messages strings.Builder
	reader, err := archive.NewReader(strings.NewReader(out.String()))
	for err == nil {
		var m *archive.Message
		if m, err = reader.Next(); err == nil {
			fmt.Fprintln(&messages, m.LSN, m.Original, m.Time, m.VHost, m.Queues, string(m.Body))
		}
	}
	return code, messages.String() + errOut.String()
}

func (l *randomLog) compare(t *testing.T, args []string) (code int) {
	t.Helper()
	workers := oneOf(l.Rand, 1, 2, 5)
	wantCode, want := scanWith(t, 0, l.data, args...)
	code, got := scanWith(t, workers, l.data, args...)
	if code != wantCode || got != want {
		at := 0
		for at < min(len(got), len(want)) && got[at] == want[at] {
			at++
		}
		at = max(at-100, 0)
		t.Errorf("%q with %d workers: exit code %d and %.400q, but a plain scan has %d and %.400q", args, workers, code, got[at:], wantCode, want[at:])
	}
	return code
}

func TestFastScansEqualAPlainScan(t *testing.T) {
	commands := testsize.Pick(15, 30, 30)
	for seed := range testsize.Pick(2, 8, 200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			l, failed := writeRandomLog(t, seed), 0
			for range commands {
				failed += min(l.compare(t, l.command(true)), 1)
			}
			if failed > commands/4 {
				t.Errorf("%d commands have failed on a sound log", failed)
			}
			for range commands / 3 {
				file := oneOf(l.Rand, l.files...)
				// A record, the first batch or block header, or a table.
				flipByte(t, file.Path, oneOf(l.Rand, l.Int64N(file.End), segment.HeaderSize+l.Int64N(200), file.Size-1-l.Int64N(400)))
				l.compare(t, l.command(false))
			}
		})
	}
}

func TestExplainWithMadeFiltersEqualsAPlainScan(t *testing.T) {
	for seed := range testsize.Pick(2, 4, 100) {
		l, found := writeRandomLog(t, seed), 0
		for i := range 12 {
			id := fmt.Sprint("--message-id=m", l.IntN(3000))
			ask := [][]string{{id}, {id, "--follow"}, {id, fmt.Sprint("--to=", oneOf(l.Rand, l.messages...))}, {fmt.Sprint(uint64(oneOf(l.Rand, l.files...).Last))}}
			if l.compare(t, append([]string{"explain", "--json"}, ask[i%len(ask)]...)) == 0 {
				found++
			}
		}
		if found == 0 {
			t.Errorf("seed %d: no message was explained", seed)
		}
	}
}

func TestSearchCountsTheBodiesThatItCannotDecode(t *testing.T) {
	data := logtest.Write(t, func(w *logtest.Writer) {
		selected, other := w.Queue("selected"), w.Queue("other")
		for _, queue := range []segment.QueueID{selected, other, selected} {
			w.Publish("", "k", "\x81\xa5total\xcd", queue)
		}
	})
	if _, printed := scanWith(t, 2, data, "search", "4711", "--json", "--decode-as=msgpack", "--queue=selected"); !strings.Contains(printed, `"bodies":2`) {
		t.Error(printed)
	}
}

func TestSearchWithoutAMatchSuggestsDecoding(t *testing.T) {
	data := logtest.Write(t, func(w *logtest.Writer) { w.Publish("", "k", "\x10\x07", w.Queue("q")) })
	for flag, want := range map[string]string{"--partial": "add --decode-as auto", "--decode-as=protobuf": "without --schema"} {
		if _, printed := scanWith(t, 1, data, "search", "--selector=body.total = 7", flag); !strings.Contains(printed, want) {
			t.Errorf("%s: %s", flag, printed)
		}
	}
}

// Damage shows what is read.
func TestScanSkipsTheFilesBeforeAQueueExisted(t *testing.T) {
	l := (&randomLog{noRestores: true}).write(t, 0) // a restored message is older than its queue
	flipByte(t, l.files[2].Path, l.files[2].End/2)
	for queue, want := range map[string]int{"late": 0, "a": 1} {
		if code, printed := scanWith(t, 2, l.data, "stat", "--queue", queue); code != want {
			t.Errorf("%s: exit code %d: %s", queue, code, printed)
		}
	}
}
