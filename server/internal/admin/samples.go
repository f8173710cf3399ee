package admin

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

const sampleBytes = 80

// sampleQueue adds the oldest messages of a queue in the path's virtual host to a dry run, if the user may read them. A plan holds
// without its samples, so this does not fail.
func (r *request) sampleQueue(p *plan.Plan, name string) {
	if !p.DryRun || r.stage != planning || r.mayUse(access.Read, access.Queue(name)) != nil {
		return
	}
	_ = r.connected(func(c *connection) error {
		next, err := c.Browse(name, queue.BrowsingIn(segment.Range{From: 1, To: p.UpTo}))
		if err != nil {
			return err
		}
		records, err := next(nil)
		if err == nil {
			r.sampleRecords(p, name, records)
		}
		return err
	})
}

// sampleRecords adds the first of some records to a dry run. The user must have the right to read them.
func (r *request) sampleRecords(p *plan.Plan, queue string, records []segment.LSN) {
	for _, lsn := range records {
		r.readSample(p, lsn, func(record segment.Record) error {
			return new(message.Unbundler).Each(record, func(one segment.Record) bool {
				addSample(p, queue, one, message.Stored)
				return len(p.Samples) < plan.MaxSamples
			})
		})
	}
}

// sampleMessage is sampleRecords for one message. offset matters only for a bundle.
func (r *request) sampleMessage(p *plan.Plan, queue string, lsn segment.LSN, offset uint64) {
	r.readSample(p, lsn, func(record segment.Record) (err error) {
		if record.IsBundle() {
			record, _, err = unbundle(new(message.Unbundler), record, func(uint64) uint64 { return offset })
		}
		if err == nil {
			addSample(p, queue, record, message.Stored)
		}
		return err
	})
}

// readSample calls use with a record, if a dry run needs more samples.
func (r *request) readSample(p *plan.Plan, lsn segment.LSN, use func(segment.Record) error) {
	if !p.DryRun || len(p.Samples) >= plan.MaxSamples {
		return
	}
	view := r.api.Broker.NewView()
	defer view.Release()
	_ = view.Read(lsn, func(record segment.Record) error { // the plan holds without it
		if record.Kind() == segment.KindErased {
			return nil
		}
		return use(record)
	})
}

// addSample leaves out the broker's own records, which may hold secrets.
func addSample(p *plan.Plan, queue string, record segment.Record, decode func(segment.Record) (message.Message, error)) {
	m, err := decode(record)
	if err != nil {
		return
	}
	if exchange, key := m.Keys.Split(); len(exchange) > 0 || schema.PrefixOf(string(key)) == schema.MQTTRetained {
		p.Samples = append(p.Samples, api.Sample{Record: uint64(record.LSN()), Queue: queue, Key: string(key), Body: sampleText(m.Body[0])})
	}
}

func sampleText(body []byte) string {
	start := body[:min(len(body), sampleBytes)]
	text := strings.ToValidUTF8(string(start), "")
	switch {
	case len(start)-len(text) >= utf8.UTFMax: // more than the character that was cut
		return fmt.Sprintf("(%d bytes, not text)", len(body))
	case len(start) < len(body):
		return text + "…"
	}
	return text
}
