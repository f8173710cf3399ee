package tiering_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coldtest"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func (s *site) keepLocal(bytes int, more ...any) {
	definition := amqp.Table{"local-bytes": int64(bytes)}
	for ; len(more) > 0; more = more[2:] {
		definition[more[0].(string)] = more[1]
	}
	s.Policy("^s$", definition)
	pass(time.Second)
}

func (s *site) wantAll(what string, first int) {
	s.Helper()
	r := s.read(from("first"))
	coretest.Want(s, what, r.take(all), span(first, s.sent, 1))
	r.Disconnect()
}

func TestNothingIsUploadedWithoutTheKey(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.Policy("^s$", amqp.Table{"max-length-bytes": 1 << 20, "stream-max-segment-size-bytes": 1 << 18})
		s.send(100)
		coretest.Want(s, "requests", s.bucket.Requests.Load(), 0)
		coretest.Want(s, "a record that older versions refuse", slices.Contains(s.OperationsAfter(0), "stream.cold"), false)
	})
}

func TestAnExistingStreamLeavesTheDiskAndStaysWhole(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.send(600)
		s.keepLocal(localBytes)
		s.send(40)
		pass(time.Minute)
		s.Succeeds(s.Compact())
		if bytes := s.Broker.Log().TotalsFrom(0).Bytes; s.local() > 32 || bytes > 2<<20 {
			s.Fatalf("the disk has %d messages, and the log %d bytes", s.local(), bytes)
		}
		coretest.Want(s, "messages", s.Client().Ready("s"), s.sent)
		s.wantAll("a replay", 0)
		if got := s.bucket.Downloaded.Load(); got > int64(s.sent)*messageBytes*11/10 {
			s.Errorf("the replay has downloaded %d bytes", got)
		}
		s.Restart()
		s.wantAll("after a restart", 0)
		s.Crash(coretest.LoseIndex)
		s.wantAll("without an index", 0)
		s.DropPolicy("^s$", false)
		s.send(40)
		s.wantAll("without the key", 0)
	})
}

func TestConsumersStartAtAnyOffsetOrTime(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(localBytes)
		var times []int64
		for range 20 {
			times = append(times, s.Broker.Now())
			s.send(5)
		}
		for i, ms := range times {
			coretest.Want(s, "from an offset", s.read(from(int64(5*i+1))).take(all), span(5*i+1, s.sent, 1))
			coretest.Want(s, "from a time", s.read(amqp.Table{"x-stream-offset": "first", policy.OffsetTimeArgument: ms}).take(all), span(5*i, s.sent, 1))
			offset, err := s.Broker.Tier.OffsetAt(s.Context(), s.Host().QueueNamed("s"), ms)
			s.Succeeds(err)
			coretest.Want(s, "the offset of a time", offset, min(uint64(5*i), s.state().First))
		}
		coretest.Want(s, "with a filter", s.read(amqp.Table{"x-stream-offset": "first", "x-stream-filter": "third"}).take(all), span(0, s.sent, 3))
	})
}

func TestAHungBucketDelaysOnlyColdReaders(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(0)
		s.send(100)
		s.bucket.Hang(true)
		s.Restart()
		waiting, live, last := s.read(from("first")), s.read(from("next")), s.read(from("last"))
		s.send(100)
		waiting.SendConfirmed(waiting.Durable("q"), "confirmed on the same connection")
		coretest.Want(s, "live deliveries", live.take(all), span(100, 200, 1))
		coretest.Want(s, "from the last message", last.take(all), span(99, 200, 1))
		coretest.Want(s, "cold deliveries", waiting.take(all), nil)
		coretest.Want(s, "problems", len(s.Broker.Tier.Problems()), 2)
		s.bucket.Hang(false)
		coretest.Want(s, "cold deliveries afterwards", waiting.take(all), span(0, 200, 1))
		s.wantNoProblem()
	})
}

func TestNoMessageLeavesTheDiskDuringAnOutage(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.bucket.Down.Store(true)
		s.keepLocal(localBytes)
		s.send(100)
		pass(5 * time.Minute)
		coretest.Want(s, "local messages", s.local(), 100)
		s.wantProblem(tiering.Storing, coldtest.ErrDown.Error())
		s.bucket.Down.Store(false)
		pass(time.Minute)
		coretest.Want(s, "they leave afterwards", s.local() <= 32, true)
		s.wantNoProblem()
		s.wantAll("a replay", 0)
	})
}

func TestTheLogNamesTheLaterCausesOfAnOutage(t *testing.T) {
	var log bytes.Buffer
	inFakeTime(t, broker.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, func(s *site) {
		s.keepLocal(localBytes)
		for _, cause := range []string{"starting", "fenced", "port1", "port2"} {
			s.bucket.Before.Store(new(func(context.Context, coldtest.Request) error { return errors.New(cause) }))
			s.send(100)
			pass(time.Minute)
			s.wantProblem(tiering.Storing, cause)
		}
		for cause, want := range map[string]int{"starting": 1, "fenced": 1, "port2": 0} {
			coretest.Want(s, "warnings with the cause "+cause, strings.Count(log.String(), cause), want)
		}
	})
}

func TestAMissingOrDamagedObjectPausesItsReaders(t *testing.T) {
	for text, content := range map[string][]byte{"has no object": nil, "does not match": []byte("garbage")} {
		t.Run(text, func(t *testing.T) {
			inFakeTime(t, broker.Config{}, func(s *site) {
				s.keepLocal(localBytes)
				s.send(100)
				o := s.fragmentWith(40)
				sound := s.bucket.Set(o, content)
				r := s.read(from("first"))
				coretest.Want(s, "before the object", r.take(all), span(0, int(o.From), 1))
				s.wantProblem(tiering.Reading, text)
				coretest.Want(s, "after the object", s.read(from(int64(o.End.Offset))).take(all), span(int(o.End.Offset), 100, 1))
				s.bucket.Set(o, sound)
				coretest.Want(s, "when it is back", r.take(all), span(int(o.From), 100, 1))
				s.wantNoProblem()
			})
		})
	}
}

// wantKeptUntilTheDiskIsShort checks that a target that lacks older messages has got no only copy. It then fills the disk for a minute.
func (s *site) wantKeptUntilTheDiskIsShort(first uint64) {
	s.Helper()
	coretest.Want(s, "the first local offset while the disk has room", s.state().First, first)
	s.free.Store(s.Config.Alarms.DiskFree + 1<<20)
	pass(time.Minute)
	s.free.Store(1 << 40)
	pass(time.Minute)
}

func TestABadObjectCostsNoLocalMessage(t *testing.T) {
	for name, content := range map[string][]byte{"missing": nil, "damaged": []byte("garbage")} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, broker.Config{}, func(s *site) {
				s.send(100)
				s.keepLocal(1 << 20)
				local, o := s.state().First, s.fragmentWith(0)
				coretest.Want(s, "the object has cold and local messages", 0 < local && local < o.End.Offset, true)
				s.bucket.Set(o, content)
				coretest.Want(s, "deliveries", s.read(from("first")).take(all), nil)
				s.wantProblem(tiering.Reading, fmt.Sprintf("offsets 0 to %d", local-1))
				coretest.Want(s, "after those", s.read(from(int64(local))).take(all), span(int(local), 100, 1))
				s.send(200)
				pass(time.Minute)
				if content == nil {
					s.wantKeptUntilTheDiskIsShort(local)
				}
				coretest.Want(s, "they have left the disk", s.state().First >= o.End.Offset, true)
				coretest.Want(s, "a later replay", s.read(from(int64(local))).take(all), span(int(local), s.sent, 1))
				objects := len(s.bucket.Objects())
				pass(time.Minute)
				coretest.Want(s, "objects after more retries of the paused reader", len(s.bucket.Objects()), objects)
			})
		})
	}
}

func TestANoticedLossIsReportedAfterARestartUntilItIsMended(t *testing.T) {
	inFakeTime(t, broker.Config{RetainBytes: 1 << 30}, func(s *site) {
		s.send(140)
		s.keepLocal(1 << 20)
		lost, offsets := s.fragmentWith(0), fmt.Sprintf("offsets 0 to %d", s.state().First-1)
		content := s.bucket.Set(lost, nil)
		s.send(100)
		restarts := []func(){s.Restart, func() { s.Crash(coretest.LoseIndex) }}
		for _, restart := range restarts {
			s.bucket.Hang(true) // a start must not wait for it
			restart()
			s.bucket.Hang(false)
			pass(time.Minute)
			s.wantProblem(tiering.Storing, offsets)
		}
		s.bucket.Set(lost, content)
		pass(time.Minute)
		s.wantNoProblem()
		before := s.bucket.Requests.Load()
		for _, restart := range restarts {
			restart()
			pass(time.Minute)
		}
		coretest.Want(s, "requests after the repair", s.bucket.Requests.Load()-before, 0)
	})
}

func TestMessagesWhoseObjectsAreLostAreUploadedAgainBeforeTheyLeaveTheDisk(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.send(20)
		since := s.Broker.Now()
		s.send(120)
		s.keepLocal(1 << 20)
		first, lost := int(s.state().First), make(map[cold.Object][]byte)
		for _, o := range s.bucket.Objects() {
			lost[o] = s.bucket.Set(o, nil)
		}
		s.send(200)
		pass(time.Minute)
		s.wantKeptUntilTheDiskIsShort(uint64(first))
		coretest.Want(s, "they have left", s.state().First > 140, true)
		coretest.Want(s, "a replay", s.read(from(int64(first))).take(all), span(first, s.sent, 1))
		s.wantProblem(tiering.Storing, fmt.Sprintf("offsets 0 to %d", first-1))
		for o, content := range lost {
			s.bucket.Set(o, content)
		}
		pass(time.Minute)
		s.wantNoProblem()
		coretest.Want(s, "from a time", s.read(amqp.Table{"x-stream-offset": "first", policy.OffsetTimeArgument: since}).take(all), span(20, s.sent, 1))
	})
}

func TestASlowConsumerContinuesInTheColdPart(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(0)
		plain, filtering := s.read(from("next")), s.read(amqp.Table{"x-stream-filter": "third"})
		var got, gotFiltered []int
		for range 10 {
			s.send(30)
			got, gotFiltered = append(got, plain.take(7)...), append(gotFiltered, filtering.take(2)...)
		}
		coretest.Want(s, "offsets", append(got, plain.take(all)...), span(0, s.sent, 1))
		coretest.Want(s, "filtered offsets", append(gotFiltered, filtering.take(all)...), span(0, s.sent, 3))
		coretest.Want(s, "overtaken consumers", s.Host().StreamMissed(s.Host().QueueNamed("s"), s.Broker.Now()), nil)
	})
}

func TestAStalledColdReaderKeepsNoLogFile(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(0)
		s.send(100)
		r := s.read(from("first"))
		s.send(200)
		pass(time.Minute)
		if first := s.Broker.Log().First(); first < 250 {
			s.Errorf("the log begins with record %d", first)
		}
		coretest.Want(s, "offsets", r.take(all), span(0, s.sent, 1))
	})
}

func TestStalledReadersGiveOthersTheirTurn(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.send(300)
		s.keepLocal(0)
		var readers []*reader
		for range 40 { // their fragments exceed the pool
			readers = append(readers, s.read(from("first")))
		}
		for _, r := range slices.Backward(readers) {
			coretest.Want(s, "the first offsets", r.take(10), span(0, 10, 1))
		}
		coretest.Want(s, "after its turn", readers[39].take(all), span(10, 300, 1))
		s.wantNoProblem()
	})
}

func TestTheSizeLimitAppliesToTheWholeStream(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(localBytes, "max-length-bytes", int64(100*messageBytes))
		overtaken := s.read(from("next"))
		s.send(300)
		kept := s.Client().Ready("s")
		if kept < 99 || kept > 100+24 {
			s.Fatalf("the stream has %d messages, want its limit and up to one fragment", kept)
		}
		s.wantAll("a replay", s.sent-kept)
		coretest.Want(s, "an overtaken consumer", overtaken.take(all), slices.Concat(span(0, 5, 1), span(s.sent-kept, s.sent, 1)))
		coretest.Want(s, "it is reported", s.Host().StreamMissed(s.Host().QueueNamed("s"), s.Broker.Now())[0].From, 5)
	})
}

func TestTheSizeLimitHoldsDuringAnOutage(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(localBytes, "max-length-bytes", int64(100*messageBytes), "stream-max-segment-size-bytes", int64(localBytes))
		s.send(80)
		s.bucket.Down.Store(true)
		s.send(200)
		kept := s.Client().Ready("s")
		coretest.Want(s, "within the limit", 80 < kept && kept <= 100, true)
		s.wantAll("during the outage", s.sent-kept)
		s.bucket.Down.Store(false)
		pass(time.Minute)
		coretest.Want(s, "they leave the disk afterwards", s.local() <= 32, true)
		s.wantAll("afterwards", s.sent-kept)
	})
}

func TestAnEmptyListingExpiresNothingEarly(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(localBytes)
		s.send(220)
		hidden := make(map[cold.Object][]byte)
		for _, o := range s.bucket.Objects() {
			hidden[o] = s.bucket.Set(o, nil)
		}
		s.Restart()
		s.keepLocal(localBytes, "max-length-bytes", 180*messageBytes)
		pass(time.Minute)
		s.wantProblem(tiering.Storing, "has no object")
		for o, content := range hidden {
			s.bucket.Set(o, content)
		}
		pass(time.Minute)
		if kept := s.Client().Ready("s"); kept < 178 || kept > 180+24 {
			s.Errorf("the stream has %d messages, want its limit and up to one fragment", kept)
		}
	})
}

func TestUploadsGoOnWhileAMissingObjectCannotExpire(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.send(300)
		s.keepLocal(0)
		s.bucket.Set(s.fragmentWith(0), nil)
		s.Restart()
		s.keepLocal(0, "max-length-bytes", 290*messageBytes)
		pass(time.Minute)
		s.wantProblem(tiering.Storing, "has no object")
		s.send(100)
		coretest.Want(s, "new messages leave the disk", s.local() <= 32, true)
	})
}

func TestASlowReaderDownloadsEachFragmentOnce(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(0)
		s.send(200)
		for r := s.read(from("first")); len(r.take(4)) > 0; {
			pass(3 * time.Second)
		}
		if got := s.bucket.Downloaded.Load(); got > int64(s.sent)*messageBytes*11/10 {
			s.Errorf("it has downloaded %d bytes", got)
		}
	})
}

func TestColdMessagesExpireByAgeWhileTheBrokerIsIdle(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(0, "max-age", "1h")
		s.send(64)
		pass(30 * time.Minute)
		s.send(64)
		pass(time.Minute)
		before := s.bucket.Requests.Load()
		pass(25 * time.Minute)
		coretest.Want(s, "requests of the idle broker", s.bucket.Requests.Load()-before, 0)
		s.wantAll("before their time", 0)
		pass(5 * time.Minute)
		if oldest := s.state().Oldest(); oldest > 64 || oldest < 64-24 {
			s.Fatalf("the stream begins at offset %d, want up to 64", oldest)
		}
		pass(time.Hour)
		coretest.Want(s, "cold messages in the end", s.Host().QueueNamed("s").AsStream().ColdMessages(), 0)
	})
}

func TestTheBoundOnHistoryReachesIntoAFragment(t *testing.T) {
	inFakeTime(t, broker.Config{MaxHistoryTime: 10 * time.Minute}, func(s *site) {
		s.keepLocal(0, "max-age", "1h")
		s.send(4)
		pass(50 * time.Minute)
		s.send(60)
		coretest.Want(s, "young messages share the fragment", s.fragmentWith(0).End.Offset > 4, true)
		pass(23 * time.Minute)
		coretest.Want(s, "messages", s.Client().Ready("s"), 60)
		s.wantAll("a replay", 4)
	})
}

func TestLocalBytesYieldToPublishers(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(1 << 30)
		s.send(400)
		coretest.Want(s, "local messages with room", s.local(), 400)
		s.free.Store(s.Config.Alarms.DiskFree + 1<<20)
		pass(time.Minute)
		coretest.Want(s, "they leave a full disk", s.local() <= 32, true)
		s.free.Store(1 << 40)
		pass(time.Minute)
		s.send(100)
		coretest.Want(s, "new ones stay again", s.local() >= 100, true)
		s.wantAll("a replay", 0)
	})
}

func TestAnUndoneDeletionBringsTheColdPartBack(t *testing.T) {
	inFakeTime(t, broker.Config{RetainBytes: 1 << 20, UndoTime: time.Hour}, func(s *site) {
		s.keepLocal(0)
		s.send(100)
		s.bucket.Hang(true)
		s.read(from("first")) // its goroutine must end with the stream
		pass(time.Minute)
		c := s.Client()
		c.DiscardQueue("s")
		s.bucket.Hang(false)
		pass(time.Minute)
		s.wantNoProblem()
		needs, err := s.Broker.Tier.Needs(s.Context())
		s.Succeeds(err)
		coretest.Want(s, "needed runs", len(needs.Runs), 1)
		s.Succeeds(coretest.ErrorOf(c.Undo(past.Query{Queue: "s"}, false)))
		s.send(50)
		s.Crash(coretest.LoseIndex)
		s.wantAll("a replay", 0)
	})
}

func TestAPutThatArrivesLateIsIgnored(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(0)
		s.send(40)
		s.bucket.Before.Store(new(func(_ context.Context, r coldtest.Request) error {
			if r == coldtest.PutReply {
				return coldtest.ErrDown
			}
			return nil
		}))
		s.send(60)
		s.bucket.Before.Store(nil)
		s.send(60)
		pass(time.Minute)
		s.wantAll("a replay", 0)
	})
}

func TestOneLostNoteHidesNoColdMessage(t *testing.T) {
	inFakeTime(t, broker.Config{RetainBytes: 1 << 30}, func(s *site) {
		s.keepLocal(0)
		for range 3 {
			s.send(40)
			s.Restart()
		}
		var notes []*queue.StreamState
		s.Succeeds(s.EachRecord(func(r segment.Record, _ []segment.QueueID) {
			if table, op, _ := state.DecodeRecord(r.Payload()); r.Kind() == segment.KindTopology && op == schema.NoteCold {
				change, err := state.DecodeChange(table)
				s.Succeeds(err)
				notes = append(notes, change.Stream)
			}
		}))
		coretest.Want(s, "there are several notes", len(notes) > 6, true)
		for lost := range notes {
			replayed := new(queue.StreamState)
			for _, note := range slices.Delete(slices.Clone(notes), lost, lost+1) {
				replayed = replayed.With(note)
			}
			for offset := range replayed.First {
				if run := replayed.Cold.RunAt(offset); run == nil || run.From.Offset > offset {
					s.Fatalf("without note %d, no run has offset %d", lost, offset)
				}
			}
		}
	})
}

func TestWithoutABackupTheKeyRemovesNothing(t *testing.T) {
	inFakeTime(t, broker.Config{}, func(s *site) {
		s.keepLocal(0)
		s.send(40)
		s.Config.Cold.Writer = nil
		s.Restart()
		before := s.local()
		s.send(60)
		coretest.Want(s, "local messages", s.local(), before+60)
		s.wantProblem(tiering.Storing, "--backup-to")
		s.wantAll("a rehearsal", 0)
		s.DropPolicy("^s$", false)
		s.Config.Cold = tiering.Target{}
		s.Restart()
		coretest.Want(s, "without a target", s.read(from("first")).take(all), nil)
		s.wantProblem(tiering.Reading, "--cold-from")
	})
}
