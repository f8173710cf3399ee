package load

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
)

// Stage is a part of a schedule. The manual calls it a phase; here that word is taken by a part of a run with its own connections.
type Stage struct {
	Name         string
	Length       time.Duration
	Rate         int // 0 publishes nothing
	Size         Sizes
	ConsumerTime time.Duration
}

// Schedule is a sequence of stages.
type Schedule []Stage

const (
	maxStages = 1000 // each has two histograms
	maxRate   = 1_000_000_000
	maxLength = 30 * 24 * time.Hour // of a stage
)

// UseSchedule makes the workload follow stages such as "10s rate=500 size=4KiB consumer-time=5ms name=burst". An omitted setting keeps
// the workload's value.
func (w *Workload) UseSchedule(texts []string) error {
	if len(texts) > maxStages {
		return fmt.Errorf("--phase can be given at most %d times", maxStages)
	}
	usual := Stage{Rate: w.Rate, Size: w.Size, ConsumerTime: w.ConsumerTime}
	w.Messages, w.Duration, w.Rate, w.Latency = 0, 0, 0, true
	for i, text := range texts {
		s, words, hasRate := usual, strings.Fields(text), usual.Rate > 0 || !w.produces()
		if s.Name = strconv.Itoa(i + 1); len(words) == 0 {
			return fmt.Errorf("--phase %d is empty; expected a length and settings, such as '30s rate=100'", i+1)
		}
		for n, word := range words {
			if err := s.set(n, word, w); err != nil {
				return fmt.Errorf("--phase %d, word %d (%s): %w", i+1, n+1, word, err)
			}
			hasRate = hasRate || strings.HasPrefix(word, "rate=")
		}
		if !hasRate {
			return fmt.Errorf("--phase %d (%s) needs rate=N, or --rate; rate=0 is a pause", i+1, text)
		}
		w.Schedule, w.Duration, w.ConsumerTime = append(w.Schedule, s), w.Duration+s.Length, max(w.ConsumerTime, s.ConsumerTime)
	}
	return nil
}

// set reads word n of a stage.
func (s *Stage) set(n int, word string, w *Workload) (err error) {
	name, value, _ := strings.Cut(word, "=")
	switch {
	case n == 0:
		if s.Length, err = units.ParseDuration(word); err != nil || s.Length <= 0 || s.Length > maxLength {
			return errors.New("a phase begins with its length, such as 30s, of up to 30 days; spaces separate its settings")
		}
	case (name == "rate" || name == "size") && !w.produces():
		return errors.New("the run publishes nothing")
	case name == "rate":
		if s.Rate, err = strconv.Atoi(value); err != nil || s.Rate < 0 || s.Rate > maxRate {
			return errors.New("expected a whole number of messages per second")
		}
	case name == "size" && w.WholeBodies:
		return errors.New("the bodies are given, so their size cannot change")
	case name == "size":
		if s.Size, err = ParseSizes(value); err == nil && s.Size.least() < stampSize {
			return fmt.Errorf("latency needs bodies of %d bytes or more", stampSize)
		}
	case name == "consumer-time":
		if s.ConsumerTime, err = time.ParseDuration(value); err != nil || s.ConsumerTime < 0 {
			return errors.New("expected a time, such as 5ms")
		}
	case name == "name" && value != "":
		s.Name = value
	default:
		return errors.New("expected rate=, size=, consumer-time= or name=")
	}
	return err
}

// at returns the stage at a time since the start, and its end. The last stage never ends.
func (s Schedule) at(elapsed time.Duration) (stage *Stage, end time.Duration) {
	for i := range s[:len(s)-1] {
		if end += s[i].Length; elapsed < end {
			return &s[i], end
		}
	}
	return &s[len(s)-1], never
}

// never is later than any time of a run, and such a time can still be added to it.
const never = 1 << 62

func (s *Stage) messages() uint64 { return uint64(math.Ceil(float64(s.Rate) * s.Length.Seconds())) }

// scheduled is the [timetable] of one producer. The producers take the messages of a schedule in turn.
type scheduled struct {
	workload *Workload
	producer int
}

func (t scheduled) due(sequence uint64) (at time.Duration) {
	n := t.workload.recordedNumber(t.producer, sequence)
	for i := range t.workload.Schedule {
		s := &t.workload.Schedule[i]
		if n < s.messages() {
			return at + min(time.Duration(float64(n)*float64(time.Second)/float64(s.Rate)), s.Length-1)
		}
		n, at = n-s.messages(), at+s.Length
	}
	return never
}

// enterStage gives the magazine the size of the stage in which the next message is due. It returns how many more are due in that stage.
func (p *producer) enterStage(sent uint64) uint64 {
	if p.stageTotal <= sent {
		stage, end := p.workload.Schedule.at(p.pace.due(sent) - p.pace.start)
		p.stage, p.stageTotal = stage, p.pace.ready(p.pace.start+end-1)
	}
	if p.magazine.stage != p.stage {
		p.magazine.stage = p.stage
		p.magazine.fill(p.stage.Size, p.first+sent)
	}
	return p.stageTotal - sent
}
