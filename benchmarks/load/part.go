package load

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Part is one instance's share of a run, with all that [Merge] needs. It is stored as JSON.
type Part struct {
	Instance   int
	Workload   Workload
	Epoch      int64 // tells runs with the same id apart
	Result     Result
	Failure    string
	Histograms [][]byte // in the order of [Result.histograms]
	Producers  []savedProducer
	Consumers  []savedLedger
	Remains    []savedLedger // of the queues that the first instance has read after the run
}

type savedProducer struct {
	Number               int
	Sent, Unasked        uint64
	Unconfirmed, Refused []byte
}

type savedLedger struct {
	Queue                      int
	Messages, Foreign, Flagged uint64
	Cut, Complete              bool
	Tracks                     []savedTrack
}

type savedTrack struct {
	Producer                           int
	Seen, Flagged                      []byte
	Duplicated, Reordered, Redelivered uint64
}

// concludeInstance is conclude for one of several instances. The first waits for the others, and then reads and deletes the queues.
func (m *Measurement) concludeInstance(ctx context.Context, last *Result, failed error) (err error) {
	w := &m.Workload
	m.team.finish(failed)
	last.Unverified = true
	if !w.leads() {
		return failed
	}
	if err := m.team.await(ctx, finished, m.Patience); err != nil {
		return cmp.Or(failed, err)
	}
	if failed == nil {
		failed = m.team.check()
	}
	in := inspection{Measurement: m}
	for queue := 0; queue < w.Queues && (!w.keepsConsumed() || w.Reconnect || failed != nil); queue++ {
		left := in.inspect(ctx, queue)
		saved := left.queued.save(queue)
		saved.Complete = left.complete
		m.remains = append(m.remains, saved)
	}
	if failed != nil {
		return failed
	}
	return errors.Join(in.err, m.cleanUp(ctx, last))
}

// Part returns this instance's share of a run that has ended with a result and an error.
func (m *Measurement) Part(r Result, failed error) *Part {
	p := &Part{Instance: m.Workload.Instance, Workload: m.Workload, Epoch: m.team.statuses()[0].Epoch.UnixNano(), Result: r, Remains: m.remains}
	if failed != nil {
		p.Failure = failed.Error()
	}
	for _, h := range r.histograms() {
		encoded, _ := (*h).Encode(hdrhistogram.V2CompressedEncodingCookieBase) // it fails only for an unknown version
		p.Histograms = append(p.Histograms, encoded)
	}
	for _, n := range m.ownProducers {
		d := &m.published.doubts[n]
		p.Producers = append(p.Producers, savedProducer{n, m.published.sent[n], d.unasked, d.unconfirmed.bitmap(), d.refused.bitmap()})
	}
	for queue, ledgers := range m.byQueue {
		for _, l := range ledgers {
			p.Consumers = append(p.Consumers, l.save(queue))
		}
	}
	return p
}

func (r *Result) histograms() []**hdrhistogram.Histogram {
	all := []**hdrhistogram.Histogram{&r.ConfirmHistogram, &r.EndToEndHistogram}
	for i := range r.Schedule {
		all = append(all, &r.Schedule[i].confirms, &r.Schedule[i].deliveries)
	}
	return all
}

// save returns a ledger as it is stored. A nil ledger is empty.
func (l *ledger) save(queue int) savedLedger {
	if l == nil {
		return savedLedger{Queue: queue}
	}
	s := savedLedger{Queue: queue, Messages: l.messages, Foreign: l.foreign, Flagged: l.flagged, Cut: l.cut}
	for producer, t := range l.producers {
		if t != nil {
			s.Tracks = append(s.Tracks, savedTrack{producer, t.bitmap(), t.flagged.bitmap(), t.duplicated, t.reordered, t.redelivered})
		}
	}
	return s
}

var errDamagedPart = errors.New("its numbers do not fit its workload, so the file is damaged")

func (s *savedLedger) load(w *Workload) (*ledger, error) {
	l := newLedger(w)
	l.messages, l.foreign, l.flagged, l.cut = s.Messages, s.Foreign, s.Flagged, s.Cut
	outside := func(t savedTrack) bool { return t.Producer < 0 || t.Producer >= len(l.producers) }
	if s.Queue < 0 || s.Queue >= w.Queues || slices.ContainsFunc(s.Tracks, outside) {
		return nil, errDamagedPart
	}
	for _, saved := range s.Tracks {
		t := &track{duplicated: saved.Duplicated, reordered: saved.Reordered, redelivered: saved.Redelivered, flagged: &track{}}
		t.addBitmap(saved.Seen)
		t.flagged.addBitmap(saved.Flagged)
		l.producers[saved.Producer] = t
	}
	return l, nil
}

// bitmap returns a bit for each sequence number up to the highest. A nil track has none.
func (t *track) bitmap() []byte {
	if t == nil {
		return nil
	}
	bits := make([]byte, (t.end+7)/8)
	for n := range t.all() {
		bits[n/8] |= 1 << (n % 8)
	}
	return bits
}

func (t *track) addBitmap(bits []byte) {
	for n := range uint64(len(bits)) * 8 {
		if bits[n/8]>>(n%8)&1 != 0 {
			t.add(n)
		}
	}
}
