package load

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// uncheckedByInstance is the note of an instance's own result.
const uncheckedByInstance = "an instance sees only some of the messages; 'millrace bench merge' checks the whole run"

// Merge adds up the parts of a run, and audits it as a whole. If an instance has failed, the result comes with an error.
func Merge(parts []*Part) (*Result, error) {
	if err := checkParts(parts); err != nil {
		return nil, err
	}
	m := &Measurement{Workload: parts[0].Workload, outages: &outages{}}
	w := &m.Workload
	m.routing, m.byQueue = w.routing(), make([][]*ledger, w.Queues)
	m.published = newAccount(m.routing)
	left := make([]remains, w.Queues)
	all := &Result{Workload: w.Name, ID: w.ID, PerDelivery: w.PerDelivery, Reconnect: w.Reconnect, Limited: w.refusesWhenFull()}
	all.ConfirmHistogram, all.EndToEndHistogram = newHistogram(), newHistogram()
	var failures []error
	for _, p := range parts {
		if err := cmp.Or(m.load(p, left), p.decodeHistograms()); err != nil {
			return nil, fmt.Errorf("instance %d: %w", p.Instance+1, err)
		}
		all.add(&p.Result)
		m.outages.all = append(m.outages.all, p.Result.Outages...)
		if p.Failure != "" {
			failures = append(failures, fmt.Errorf("instance %d: %s", p.Instance+1, p.Failure))
		}
	}
	all.Outages, m.gaveUp = m.outages.merged(), len(failures) > 0
	all.Unchecked = append(w.Unchecked(), all.Unchecked...)
	if all.Unverified = !w.checked(); w.checked() {
		all.Fates = Fates{}
		all.enter(m.audit(func(queue int) remains { return left[queue] }))
	}
	return all, errors.Join(failures...)
}

// checkParts sorts the parts, and makes sure that they are all those of one run.
func checkParts(parts []*Part) error {
	slices.SortFunc(parts, func(a, b *Part) int { return cmp.Compare(a.Instance, b.Instance) })
	first := parts[0]
	w := &first.Workload
	if w.Instances < 2 || w.Size.parts == nil || w.Exchange == ExchangeExisting && w.Existing == nil || w.Validate() != nil {
		return errors.New("the files are not those of a run with several instances")
	}
	for i, p := range parts {
		switch {
		case p.Epoch != first.Epoch || p.Workload.hash() != w.hash():
			return fmt.Errorf("the results of instances %d and %d are from different runs", first.Instance+1, p.Instance+1)
		case i > 0 && p.Instance == parts[i-1].Instance:
			return fmt.Errorf("instance %d is given twice", p.Instance+1)
		}
	}
	for i := range w.Instances {
		if i >= len(parts) || parts[i].Instance != i {
			return fmt.Errorf("the result of instance %d of %d is missing", i+1, w.Instances)
		}
	}
	return nil
}

// load enters what a part's producers have sent, and what its consumers have received.
func (m *Measurement) load(p *Part, left []remains) error {
	w := &m.Workload
	for _, s := range p.Producers {
		if s.Number < 0 || s.Number >= w.Producers || s.Sent >= 1<<sequenceBits {
			return errDamagedPart
		}
		d := &m.published.doubts[s.Number]
		m.published.sent[s.Number], d.unasked = s.Sent, s.Unasked
		d.unconfirmed.addBitmap(s.Unconfirmed)
		d.refused.addBitmap(s.Refused)
	}
	for i, s := range slices.Concat(p.Consumers, p.Remains) {
		switch l, err := s.load(w); {
		case err != nil:
			return err
		case i < len(p.Consumers):
			m.byQueue[s.Queue] = append(m.byQueue[s.Queue], l)
		default:
			left[s.Queue] = remains{queued: l, complete: s.Complete}
		}
	}
	return nil
}

func (p *Part) decodeHistograms() (err error) {
	all := p.Result.histograms()
	if len(all) != len(p.Histograms) {
		return errDamagedPart
	}
	for i, h := range all {
		if *h, err = hdrhistogram.Decode(p.Histograms[i]); err != nil {
			return fmt.Errorf("a histogram is damaged: %w", err)
		}
	}
	return nil
}

// add adds an instance's result. All instances measure the whole run's time, backlog and broker.
func (r *Result) add(other *Result) {
	r.Published, r.Delivered, r.PublishedBytes = r.Published+other.Published, r.Delivered+other.Delivered, r.PublishedBytes+other.PublishedBytes
	r.Rejected, r.Requeued, r.Unroutable = r.Rejected+other.Rejected, r.Requeued+other.Requeued, r.Unroutable+other.Unroutable
	r.Faults.Refused, r.Left, r.GeneratorCPU = r.Faults.Refused+other.Faults.Refused, r.Left+other.Left, r.GeneratorCPU+other.GeneratorCPU
	r.Unknown, r.Unconfirmed = r.Unknown+other.Unknown, r.Unconfirmed+other.Unconfirmed
	r.PublishTime, r.Elapsed, r.PeakBacklog = max(r.PublishTime, other.PublishTime), max(r.Elapsed, other.Elapsed), max(r.PeakBacklog, other.PeakBacklog)
	r.Broker, r.Interrupted = cmp.Or(r.Broker, other.Broker), r.Interrupted || other.Interrupted
	if o := other.Return; o != nil {
		before := cmp.Or(r.Return, &Return{})
		r.Return = &Return{before.Own + o.Own, before.Others + o.Others}
	}
	if o := other.Pace; o != nil {
		before := cmp.Or(r.Pace, o)
		r.Pace = &Pace{o.Rate, before.Published && o.Published, before.Delivered && o.Delivered}
	}
	r.Confirm, r.EndToEnd = mergeInto(r.ConfirmHistogram, other.ConfirmHistogram), mergeInto(r.EndToEndHistogram, other.EndToEndHistogram)
	for i, o := range other.Schedule {
		if i == len(r.Schedule) {
			r.Schedule = append(r.Schedule, o)
			continue
		}
		s := &r.Schedule[i]
		s.Published, s.Delivered, s.Length = s.Published+o.Published, s.Delivered+o.Delivered, max(s.Length, o.Length)
		s.PeakBacklog, s.CatchUp, s.Behind = max(s.PeakBacklog, o.PeakBacklog), max(s.CatchUp, o.CatchUp), s.Behind && o.Behind
		s.Confirm, s.EndToEnd = mergeInto(s.confirms, o.confirms), mergeInto(s.deliveries, o.deliveries)
	}
	r.Timeline = addTimelines(r.Timeline, other.Timeline)
}

func mergeInto(h, other *hdrhistogram.Histogram) *Latency {
	h.Merge(other)
	return summarise(h)
}

// addTimelines adds to each sample of one timeline the first sample of the other that is about as late.
func addTimelines(a, b []Sample) []Sample {
	if len(a) < len(b) {
		a, b = b, a
	}
	for i := 0; i < len(a) && len(b) > 0; i++ {
		for len(b) > 1 && b[0].At < a[i].At-sampleEvery/2 {
			b = b[1:]
		}
		a[i].Published, a[i].Delivered = a[i].Published+b[0].Published, a[i].Delivered+b[0].Delivered
	}
	return a
}
