package load

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestScheduleSaysWhenMessagesAreDue(t *testing.T) {
	w := Base()
	w.Producers = 2
	if err := w.UseSchedule([]string{"1s rate=2", "2s rate=0", "1s rate=4"}); err != nil {
		t.Fatal(err)
	}
	for producer, want := range [][]time.Duration{{0, 3000, 3500}, {500, 3250, 3750}} {
		p := pacer{interval: 1, times: scheduled{&w, producer}}
		for n, ms := range want {
			if got := p.due(uint64(n)); got != ms*time.Millisecond {
				t.Errorf("message %d of producer %d is due at %v", n, producer, got)
			}
		}
		if n := p.ready(time.Hour); n != 3 {
			t.Errorf("producer %d has %d messages", producer, n)
		}
	}
}

func TestBadSchedulesAreRefusedWithTheirPosition(t *testing.T) {
	for text, want := range map[string]string{
		"": "--phase 2 is empty", "100:60": "--phase 2, word 1", "1s,rate=5": "spaces separate", "1s rate=-1": "word 2 (rate=-1)", "1s rate=1 sise=4": "word 3 (sise=4)",
		"1s rate=1 size=4": "16 bytes", "1s rate=1 consumer-time=5": "such as 5ms", "1s": "needs rate=",
	} {
		w := Base()
		if err := w.UseSchedule([]string{"1s rate=1", text}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestEachStageSendsItsOwnSize(t *testing.T) {
	t.Parallel()
	m := ride(t, startServer(t, smallSegment))
	w := &m.Workload
	w.Mode, w.Reconnect = ModePublish, false
	if err := w.UseSchedule([]string{"10ms rate=200 size=20", "10ms rate=0", "10ms rate=300 size=30"}); err != nil {
		t.Fatal(err)
	}
	if _, err := lastResult(t, m); err != nil {
		t.Fatal(err)
	}
	c, err := dial(t.Context(), m.Address, 1)
	if err == nil {
		defer c.HangUp()
		_, err = call(c, &amqp.BasicConsume{Queue: w.queueName(0), NoAck: true}, amqp.BasicConsumeOkID)
	}
	var sizes []int
	for err == nil && len(sizes) < 5 {
		f, ok, failed := c.Next()
		if err = failed; err == nil && !ok {
			err = c.Fill()
		} else if f.Type == amqp.FrameBody {
			sizes = append(sizes, len(f.Payload))
		}
	}
	if !slices.Equal(sizes, []int{20, 20, 30, 30, 30}) {
		t.Errorf("sizes %v, error %v", sizes, err)
	}
}

func TestCatchUpIsTheTimeUntilTheBacklogHasGone(t *testing.T) {
	type outcome struct {
		peak    uint64
		catchUp time.Duration
		behind  bool
	}
	for want, backlogs := range map[outcome][]uint64{ // one a second, from 1 s on; the burst lasts from 1 s to 3 s
		{900, 2 * time.Second, false}: {5000, 400, 900, 950, 10, 500},
		{400, 0, false}:               {0, 400, 100, 500},
		{900, time.Second, true}:      {0, 400, 900, 11},
	} {
		line := timeline{schedule: Schedule{{Length: time.Second}, {Length: 2 * time.Second, Rate: 1000}, {Length: time.Hour}}}
		for i, n := range backlogs {
			line.add(time.Duration(i+1)*time.Second, 0, 0, n)
		}
		s := StageResult{At: time.Second, Length: 2 * time.Second, Rate: 1000}
		line.measureBacklog(&s)
		if (outcome{s.PeakBacklog, s.CatchUp, s.Behind}) != want {
			t.Errorf("%v: got %+v", backlogs, s)
		}
	}
}

func TestOnlyALongWaitIsAStandstill(t *testing.T) {
	for samples, want := range map[string]time.Duration{ // + moves, w waits, and . has nothing to wait for
		"+wwwww+": 6 * sampleEvery, "+wwww+": 0, "+......+": 0, "+www.www+": 0, "+..wwwwww+": 7 * sampleEvery,
	} {
		var s standstill
		var got Outage
		for i, sample := range samples {
			if o, ok := s.observe(uint64(strings.Count(samples[:i+1], "+")), sample == 'w', time.Duration(i)*sampleEvery); ok {
				got = o
			}
		}
		if got.Length != want {
			t.Errorf("%s: got %v, want %v", samples, got.Length, want)
		}
	}
	if o, ok := (&standstill{}).observe(1, true, time.Minute); ok {
		t.Errorf("a pause of the generator is blamed on the broker: %+v", o)
	}
}
