package inspect

import (
	"bytes"
	"io"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/render"
)

const (
	// batchBytes is how much of the log one goroutine renders at a time. A larger record is not batched.
	batchBytes = 256 << 10
	// maxBatchText bounds the output that a batch holds, since a small body may decode to megabytes.
	maxBatchText = 2 << 20
)

// parallelRenderer renders messages on several goroutines, and writes all records in their order. Call drain at the end.
type parallelRenderer struct {
	out     io.Writer
	names   render.Names     // as of the record that is being added
	direct  *render.Renderer // writes to out
	others  *render.Renderer // writes to text
	text    bytes.Buffer
	batches []*renderBatch // a ring, in which the oldest follows the current one
	current int
}

// renderBatch is a run of records, with the names that they had. It belongs to its goroutine while running is not zero.
type renderBatch struct {
	entries    []batchEntry
	data       []byte // the memory of the entries
	queues     []segment.QueueID
	queueNames map[segment.QueueID]knownName

	running  sync.WaitGroup
	renderer *render.Renderer // writes to text
	text     bytes.Buffer
	rendered int // of the entries
}

// batchEntry is a message, or else the finished text of a record that may need any name.
type batchEntry struct {
	render.Entry
	host knownName
	text []byte
}

type knownName struct {
	name  string
	known bool
}

func newParallelRenderer(s *recordPrinter, workers int) *parallelRenderer {
	p := &parallelRenderer{out: s.out, names: s.log, direct: s.renderer}
	p.others = s.renderer.Clone(&p.text, s.log)
	for range workers + 2 {
		b := &renderBatch{queueNames: make(map[segment.QueueID]knownName)}
		b.renderer = s.renderer.Clone(&b.text, b)
		p.batches = append(p.batches, b)
	}
	return p
}

// Write is like [render.Renderer.Write].
func (p *parallelRenderer) Write(e render.Entry) error {
	if len(e.Record) > batchBytes {
		if err := p.drain(); err != nil {
			return err
		}
		return p.direct.Write(e)
	}
	b := p.batches[p.current]
	if e.Record.Kind() == segment.KindPublish && !e.Branch && b.noteNames(e.Queues, p.names) {
		b.add(e, p.names)
	} else {
		p.text.Reset()
		_ = p.others.Write(e) // a buffer does not fail
		if p.text.Len() > 0 {
			b.entries = append(b.entries, batchEntry{text: b.copyOf(p.text.Bytes())})
		}
	}
	if len(b.data)+8*len(b.queues) < batchBytes {
		return nil
	}
	b.running.Go(b.render)
	return p.advance()
}

// advance writes the oldest batch, and makes it the current one.
func (p *parallelRenderer) advance() error {
	p.current = (p.current + 1) % len(p.batches)
	return p.batches[p.current].writeTo(p.out)
}

// drain writes all records so far.
func (p *parallelRenderer) drain() error {
	for range p.batches {
		if err := p.advance(); err != nil {
			return err
		}
	}
	return nil
}

// wait waits for the goroutines that a failed write has left.
func (p *parallelRenderer) wait() {
	for _, b := range p.batches {
		b.running.Wait()
	}
}

// noteNames remembers the names of queues. It reports false if one has changed within the batch, as when a snapshot has made it known.
func (b *renderBatch) noteNames(queues []segment.QueueID, names render.Names) bool {
	return !slices.ContainsFunc(queues, func(id segment.QueueID) bool {
		before, noted := b.queueNames[id]
		if before.known {
			return false
		}
		name, known := names.QueueName(id)
		if !noted {
			b.queueNames[id] = knownName{name, known}
		}
		return noted && known
	})
}

func (b *renderBatch) add(e render.Entry, names render.Names) {
	b.queues = append(b.queues, e.Queues...)
	e.Record, e.Queues = b.copyOf(e.Record), b.queues[len(b.queues)-len(e.Queues):]
	host, known := names.VHostName(e.Record.VHost())
	b.entries = append(b.entries, batchEntry{Entry: e, host: knownName{host, known}})
}

func (b *renderBatch) copyOf(data []byte) []byte {
	b.data = append(b.data, data...)
	return b.data[len(b.data)-len(data):]
}

// render renders entries until text is full.
func (b *renderBatch) render() {
	for ; b.rendered < len(b.entries) && b.text.Len() < maxBatchText; b.rendered++ {
		if e := &b.entries[b.rendered]; e.Record == nil {
			b.text.Write(e.text)
		} else {
			_ = b.renderer.Write(e.Entry) // a buffer does not fail
		}
	}
}

// writeTo renders the remaining entries, writes all, and empties the batch.
func (b *renderBatch) writeTo(out io.Writer) error {
	b.running.Wait()
	for b.render(); b.text.Len() > 0; b.render() {
		if _, err := b.text.WriteTo(out); err != nil {
			return err
		}
	}
	if b.text.Cap() > 2*maxBatchText {
		b.text = bytes.Buffer{}
	}
	b.entries, b.data, b.queues, b.rendered = b.entries[:0], b.data[:0], b.queues[:0], 0
	clear(b.queueNames)
	return nil
}

// QueueName implements [render.Names].
func (b *renderBatch) QueueName(id segment.QueueID) (string, bool) {
	q := b.queueNames[id]
	return q.name, q.known
}

// VHostName implements [render.Names] for the entry that is being rendered.
func (b *renderBatch) VHostName(uint32) (string, bool) {
	host := b.entries[b.rendered].host
	return host.name, host.known
}
