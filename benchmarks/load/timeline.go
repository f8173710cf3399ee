package load

import (
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Sample is the state of a run at a time since its start.
type Sample struct {
	At        time.Duration `json:"at"`
	Published uint64        `json:"published"` // so far
	Delivered uint64        `json:"delivered"`
	// Backlog counts the confirmed messages that have not been delivered. In an existing topology it counts the ready ones.
	Backlog uint64 `json:"backlog"`
}

// StageResult is what happened during a stage of a schedule.
type StageResult struct {
	Name        string        `json:"name"`
	At          time.Duration `json:"at"`
	Length      time.Duration `json:"length"`
	Rate        int           `json:"rate"`
	Published   uint64        `json:"published"`
	Delivered   uint64        `json:"delivered"`
	Confirm     *Latency      `json:"confirm_latency,omitempty"`
	EndToEnd    *Latency      `json:"end_to_end_latency,omitempty"`
	PeakBacklog uint64        `json:"peak_backlog"`
	// CatchUp is the time from the stage's end until its backlog had gone. Behind says that the run ended first.
	CatchUp time.Duration `json:"catch_up"`
	Behind  bool          `json:"behind,omitempty"`

	confirms, deliveries *hdrhistogram.Histogram
}

// timeline collects the samples and stages of a phase. The goroutine that watches owns it.
type timeline struct {
	schedule Schedule
	start    time.Duration
	samples  []Sample
	stages   []StageResult // those that have ended
	before   Sample        // the last sample of those
}

func (t *timeline) add(now time.Duration, published, delivered, backlog uint64) {
	t.samples = append(t.samples, Sample{now - t.start, published, delivered, backlog})
}

// nextEnd returns a timer for the end of the current stage, or nil if there is none.
func (t *timeline) nextEnd(now time.Duration) <-chan time.Time {
	if t == nil || len(t.stages) >= len(t.schedule) {
		return nil
	}
	return time.After(t.start + t.planned() + t.schedule[len(t.stages)].Length - now)
}

// planned returns when the current stage was to begin.
func (t *timeline) planned() (at time.Duration) {
	for _, s := range t.schedule[:len(t.stages)] {
		at += s.Length
	}
	return at
}

// endStage ends the current stage with the last sample. The stage takes the latencies that have been collected.
func (m *Measurement) endStage(r *running) {
	t := r.monitor.timeline
	last := t.samples[len(t.samples)-1]
	s := StageResult{Name: "afterwards", At: t.planned(), Published: last.Published - t.before.Published, Delivered: last.Delivered - t.before.Delivered}
	if s.Length = max(last.At-s.At, 0); len(t.stages) < len(t.schedule) {
		planned := t.schedule[len(t.stages)]
		s.Name, s.Rate, s.Length = planned.Name, planned.Rate, min(s.Length, planned.Length)
	}
	r.sampler.collect()
	s.confirms, s.deliveries, m.confirm, m.delivery = m.confirm, m.delivery, newHistogram(), newHistogram()
	s.Confirm, s.EndToEnd = summarise(s.confirms), summarise(s.deliveries)
	t.stages, t.before = append(t.stages, s), last
}

// mostSamples limits the samples of a result.
const mostSamples = 600

// enterTimeline completes the result of a phase that has ended.
func (m *Measurement) enterTimeline(r *running, result *Result) {
	t := r.monitor.timeline
	if t == nil || len(t.samples) == 0 {
		return
	}
	if t.schedule != nil {
		m.endStage(r)
		result.PublishedBytes = 0
	}
	for i := range t.stages {
		s := &t.stages[i]
		t.measureBacklog(s)
		m.confirm.Merge(s.confirms)
		m.delivery.Merge(s.deliveries)
		result.PublishedBytes += s.Published * uint64(t.schedule[min(i, len(t.schedule)-1)].Size.Mean())
	}
	result.Schedule = t.stages
	for some := range slices.Chunk(t.samples, len(t.samples)/mostSamples+1) {
		kept := some[len(some)-1]
		for _, s := range some {
			kept.Backlog = max(kept.Backlog, s.Backlog)
		}
		result.Timeline, result.PeakBacklog = append(result.Timeline, kept), max(result.PeakBacklog, kept.Backlog)
	}
}

// leastBacklog messages are no backlog, and neither are those of a tenth of a second: some are always on their way.
const leastBacklog = 10

func (t *timeline) measureBacklog(s *StageResult) {
	end, ended := s.At+s.Length, false
	for _, sample := range t.samples {
		if sample.At <= s.At+sampleEvery/4 && s.At > 0 { // the sample that ended the stage before
			continue
		}
		if !ended {
			s.PeakBacklog = max(s.PeakBacklog, sample.Backlog)
		}
		if sample.At < end {
			continue
		}
		rate := s.Rate
		if ended {
			stage, _ := t.schedule.at(sample.At)
			rate, s.CatchUp = stage.Rate, sample.At-end
		}
		if ended, s.Behind = true, sample.Backlog > uint64(max(rate/10, leastBacklog)); !s.Behind {
			return
		}
	}
}
