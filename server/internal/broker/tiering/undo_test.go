package tiering_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coldtest"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// withUndo keeps little besides the pins.
var withUndo = broker.Config{RetainBytes: 1 << 18, UndoTime: time.Hour}

// The policies that a stream may get by mistake. Without local-bytes, it also loses messages that are not uploaded.
var mistakes = map[string]amqp.Table{
	"size":            {"local-bytes": localBytes, "max-length-bytes": 40 * messageBytes},
	"size, all cold":  {"max-length-bytes": messageBytes},
	"size, local too": {"max-length-bytes": messageBytes, "stream-max-segment-size-bytes": 2 * messageBytes},
	"age, local too":  {"max-age": "1s", "stream-max-segment-size-bytes": 2 * messageBytes},
}

// misapply applies a mistaken policy for a while.
func (s *site) misapply(policy amqp.Table) {
	s.Helper()
	before := s.state().Oldest()
	s.Policy("^s$", policy)
	pass(time.Minute)
	coretest.Want(s, "the policy has removed messages", s.state().Oldest() > before, true)
}

func (s *site) undo() topology.Undone {
	s.Helper()
	u, err := s.Client().Undo(past.Query{Queue: "s"}, false)
	s.Succeeds(err)
	return u
}

func (s *site) wantWholeUndo() {
	s.Helper()
	before := s.Client().Ready("s")
	if u := s.undo(); u.Partial || u.Forecast.NoRoom > 0 || u.Cold.Messages != s.Client().Ready("s")-before {
		s.Fatalf("the undo has restored %+v, and skipped %d", u.Cold, u.Forecast.NoRoom)
	}
}

func (s *site) wantNoUndo(text string) {
	s.Helper()
	if _, err := s.Client().Undo(past.Query{Queue: "s"}, false); err == nil || !strings.Contains(err.Error(), text) {
		s.Fatalf("the undo returned %v, want %q", err, text)
	}
}

// clean deletes the fragments that the broker does not need.
func (s *site) clean() {
	s.Helper()
	needs, err := s.Broker.Tier.Needs(s.Context())
	s.Succeeds(err)
	for _, o := range s.bucket.Objects() {
		if !needs.Has(o) {
			s.bucket.Set(o, nil)
		}
	}
}

// age lets the complete history pass all that has happened, and removes what nothing needs.
func (s *site) age() {
	s.Helper()
	s.OutliveHistory()
	s.Succeeds(s.Compact())
	s.clean()
}

func TestAnUndoBringsBackWhatAPolicyHasRemoved(t *testing.T) {
	meanwhile := map[string]func(*site){
		"at once":       func(*site) {},
		"a lost index":  func(s *site) { s.age(); s.Crash(coretest.LoseIndex) },
		"later uploads": func(s *site) { s.send(60); s.Restart(); s.send(60); s.age() },
		"a deletion": func(s *site) {
			s.Client().DiscardQueue("s")
			s.age()
			s.wantWholeDeletionUndo()
		},
	}
	for mistake, policy := range mistakes {
		for name, happens := range meanwhile {
			t.Run(mistake+"/"+name, func(t *testing.T) {
				inFakeTime(t, withUndo, func(s *site) {
					s.keepLocal(localBytes)
					s.send(90)
					s.misapply(policy)
					s.wantNoUndo("correct the policy first")
					s.keepLocal(localBytes, "max-age", "1Y")
					happens(s)
					s.wantWholeUndo()
					coretest.Want(s, "messages", s.Client().Ready("s"), s.sent)
					s.wantAll("after the undo", 0)
					s.wantNoUndo("lacks no messages")
					s.Crash()
					s.send(40)
					pass(2 * time.Hour)
					s.age()
					s.Crash(coretest.LoseIndex)
					s.wantAll("after the undo time", 0)
					coretest.Want(s, "messages in the end", s.Client().Ready("s"), s.sent)
					s.wantNoProblem()
				})
			})
		}
	}
}

func (s *site) wantWholeDeletionUndo() {
	s.Helper()
	if u := s.undo(); u.Kind != past.Deletion || u.Partial {
		s.Fatalf("the undo of %s is partial: %t", u.Loss, u.Partial)
	}
}

func TestAnUndoBringsBackWhatOtherChangesOfPoliciesHaveRemoved(t *testing.T) {
	for name, limitTo := range map[string]func(*site, int){
		"operator policy": func(s *site, limit int) { s.OperatorPolicy("^s$", amqp.Table{"max-length-bytes": limit}) },
		"imported definitions": func(s *site, limit int) {
			s.Define(fmt.Sprintf(`{"policies": [{"vhost": "/", "name": "cap", "pattern": "^s$", "priority": 1,
				"definition": {"max-length-bytes": %d}}]}`, limit), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, withUndo, func(s *site) {
				s.keepLocal(localBytes)
				s.send(90)
				limitTo(s, messageBytes)
				pass(time.Minute)
				s.wantNoUndo("correct the policy first")
				limitTo(s, 1000*messageBytes)
				s.age()
				s.Crash(coretest.LoseIndex)
				s.wantWholeUndo()
				s.wantAll("a replay", 0)
			})
		})
	}
}

func TestASuperStreamComesBackWithItsColdPartitions(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		partitions := []topology.Partition{{Stream: "s", Key: "0"}, {Stream: "empty", Key: "1"}}
		s.Client().DiscardQueue("s")
		s.Succeeds(s.Client().CreateSuperStream("super", partitions, nil))
		s.keepLocal(localBytes)
		s.send(90)
		s.Succeeds(s.Client().DeleteSuperStream("super"))
		s.age()
		s.Crash(coretest.LoseIndex)
		for _, p := range partitions {
			u, err := s.Client().Undo(past.Query{Queue: p.Stream}, false)
			s.Succeeds(err)
			coretest.Want(s, "partial", u.Partial, false)
		}
		u, err := s.Client().UndoRoutes("super", 0, false, false)
		s.Succeeds(err)
		coretest.Want(s, "skipped bindings", u.Unbound+u.Withheld, 0)
		back, err := s.Host().Partitions("super")
		s.Succeeds(err)
		coretest.Want(s, "partitions", back, partitions)
		s.wantAll("a replay", 0)
	})
}

func TestOneUndoCoversSuccessiveLimits(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes)
		s.send(120)
		s.misapply(mistakes["size"])
		s.misapply(mistakes["size, local too"])
		s.keepLocal(localBytes)
		s.wantWholeUndo()
		s.wantAll("a replay", 0)
		s.misapply(mistakes["size, local too"])
		s.keepLocal(localBytes)
		s.wantWholeUndo()
		s.Crash(coretest.LoseIndex)
		s.wantAll("after a second mistake", 0)
	})
}

func TestAPolicyThatMeetsARestoredStreamCanBeUndone(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes)
		s.send(90)
		s.Client().DiscardQueue("s")
		s.Policy("^s$", mistakes["size, local too"])
		s.undo()
		pass(time.Minute)
		coretest.Want(s, "the policy has removed messages", s.state().Oldest() > 0, true)
		s.keepLocal(localBytes)
		s.age()
		s.Client().UndoLast("s", past.Limit)
		s.wantAll("a replay", 0)
	})
}

func TestAnUndoSkipsWhatThePresentLimitWouldRemove(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes)
		s.send(150)
		s.misapply(mistakes["size, all cold"])
		s.keepLocal(localBytes, "max-length-bytes", 80*messageBytes)
		skipped := s.undo().Forecast.NoRoom
		pass(time.Minute)
		coretest.Want(s, "some are skipped", skipped > 0, true)
		s.wantAll("within the limit", skipped)
		s.keepLocal(localBytes)
		s.wantWholeUndo()
		s.wantAll("without it", 0)
	})
}

func TestAnUndoTakesLaterMessagesFromTheRunsThatAreLeft(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes)
		s.send(90)
		s.misapply(amqp.Table{"local-bytes": localBytes, "max-length-bytes": 60 * messageBytes})
		s.Restart() // begins a new run
		s.send(150)
		s.keepLocal(localBytes)
		s.age()
		s.wantWholeUndo()
		s.wantAll("a replay", 0)
	})
}

func TestOrdinaryRetentionIsNoLoss(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes, "max-length-bytes", 80*messageBytes)
		s.send(150)
		s.wantNoUndo("the log has no purge")
		s.misapply(mistakes["size, all cold"])
		s.keepLocal(localBytes, "max-length-bytes", 80*messageBytes)
		s.send(40)
		s.wantWholeUndo()
		pass(time.Minute)
		kept := s.Client().Ready("s")
		coretest.Want(s, "the stream is as long as its limit", 79 <= kept && kept <= 80+24, true)
		s.wantAll("a replay", s.sent-kept)
	})
}

func TestTheUndoOfALimitEnds(t *testing.T) {
	for name, cfg := range map[string]broker.Config{
		"with the undo time":        withUndo,
		"with the bound on history": {RetainBytes: 1 << 18, UndoTime: 24 * time.Hour, MaxHistoryTime: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, cfg, func(s *site) {
				s.keepLocal(localBytes)
				s.send(90)
				first := s.fragmentWith(0)
				s.misapply(mistakes["size"])
				s.keepLocal(localBytes)
				s.age()
				pass(2 * time.Hour)
				s.age()
				s.wantNoUndo("the log has no purge")
				coretest.Want(s, "the first fragment is needed", slices.Contains(s.bucket.Objects(), first), false)
			})
		})
	}
}

func TestAnUndoCountsTheMessagesThatTheTargetLacks(t *testing.T) {
	for name, lose := range map[string]func(*site){
		"limit":    func(s *site) { s.misapply(mistakes["size, all cold"]); s.keepLocal(localBytes) },
		"deletion": func(s *site) { s.Client().DiscardQueue("s") },
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, withUndo, func(s *site) {
				s.keepLocal(localBytes)
				s.send(120)
				o := s.fragmentWith(40)
				lose(s)
				s.age() // or the log would have them
				content := s.bucket.Set(o, nil)
				u := s.undo()
				coretest.Want(s, "partial, and missing", []any{u.Partial, u.Missing}, []any{true, int(o.End.Offset - o.From)})
				pass(time.Minute)
				s.wantProblem(tiering.Storing, "has no object")
				s.bucket.Set(o, content)
				s.wantAll("when the object is back", 0)
			})
		})
	}
}

// coldLosses remove the cold part, and return their undos.
var coldLosses = map[string]func(*site) (undo func() (missing int)){
	"limit": func(s *site) func() int {
		s.misapply(mistakes["size, all cold"])
		s.keepLocal(localBytes)
		return func() int { return s.undo().Missing }
	},
	"deletion": func(s *site) func() int {
		s.Client().DiscardQueue("s")
		return func() int { return s.undo().Missing }
	},
	"virtual host": func(s *site) func() int {
		s.Succeeds(s.Broker.ChangeAccess(access.DeleteVHost{Name: "/"}))
		return func() int {
			inGroup := func(_ int, deleted *access.VHost, dryRun bool) (*api.UndoneBulk, error) {
				return s.Broker.Registry().UndoInGroup(deleted, access.Author{}, dryRun)
			}
			u, err := s.Broker.Registry().UndoHost(topology.HostUndo{Name: "/", InGroup: inGroup})
			s.Succeeds(err)
			return u.Missing
		}
	},
}

func TestAnUndoTakesFromTheLogWhatTheTargetLacks(t *testing.T) {
	for name, lose := range coldLosses {
		for _, offsets := range [][]uint64{{0}, {40}, {20, 70}, {0, 16, 32, 48, 64, 80}} {
			t.Run(fmt.Sprint(name, offsets), func(t *testing.T) {
				inFakeTime(t, broker.Config{RetainBytes: 1 << 23, UndoTime: time.Hour}, func(s *site) {
					s.keepLocal(localBytes)
					s.send(120)
					var lost []cold.Object
					for _, offset := range offsets {
						lost = append(lost, s.fragmentWith(offset))
					}
					undo := lose(s)
					for _, o := range lost {
						s.bucket.Set(o, nil)
					}
					coretest.Want(s, "missing", undo(), 0)
					s.wantAll("after the undo", 0)
					s.send(60)
					s.Crash()
					s.wantAll("after later uploads", 0)
					pass(2 * time.Hour)
					s.age()
					s.Crash(coretest.LoseIndex)
					s.Client().DiscardQueue("s")
					s.wantWholeDeletionUndo()
					s.wantAll("without the log", 0)
					coretest.Want(s, "messages", s.Client().Ready("s"), s.sent)
					s.wantNoProblem()
				})
			})
		}
	}
}

func TestAnUndoTakesThePartOfTheLostFragmentsThatTheLogHas(t *testing.T) {
	for name, lose := range coldLosses {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, broker.Config{RetainBytes: 1 << 23, UndoTime: time.Hour}, func(s *site) {
				const old = 40
				s.keepLocal(localBytes)
				s.send(old)
				store := s.Broker.Internals().Store
				floor := store.Log.Last() + 1
				s.send(80)
				s.Succeeds(store.CommitFloor(store.Term(), state.Floor{Record: floor}))
				lost := []cold.Object{s.fragmentWith(old - 16), s.fragmentWith(old), s.fragmentWith(old + 16)}
				undo := lose(s)
				content := make(map[cold.Object][]byte)
				for _, o := range slices.Compact(lost) {
					content[o] = s.bucket.Set(o, nil)
				}
				coretest.Want(s, "missing", undo(), old-int(lost[0].From))
				coretest.Want(s, "the later messages", s.read(from(int64(old))).take(all), span(old, s.sent, 1))
				for o, bytes := range content {
					s.bucket.Set(o, bytes)
				}
				s.wantAll("when the objects are back", 0)
			})
		})
	}
}

func TestAnUndoCountsTheMessagesThatItCannotUploadAgain(t *testing.T) {
	inFakeTime(t, broker.Config{RetainBytes: 1 << 23, UndoTime: time.Hour}, func(s *site) {
		s.keepLocal(localBytes)
		s.send(120)
		o := s.fragmentWith(40)
		s.Client().DiscardQueue("s")
		s.bucket.Set(o, nil)
		s.bucket.Before.Store(new(func(_ context.Context, r coldtest.Request) error {
			if r == coldtest.Put {
				return errors.New("the target is full")
			}
			return nil
		}))
		u := s.undo()
		coretest.Want(s, "partial, and missing", []any{u.Partial, u.Missing}, []any{true, int(o.End.Offset - o.From)})
	})
}

func TestAnUndoDuringAnOutageIsNotWhole(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes)
		s.send(90)
		s.misapply(mistakes["size"])
		s.keepLocal(localBytes)
		s.Client().DiscardQueue("s")
		s.bucket.Down.Store(true)
		u := s.undo()
		coretest.Want(s, "the deletion is undone unchecked", u.Partial && u.Cold.Unchecked != nil, true)
		s.wantNoUndo("cannot be found now")
		s.bucket.Down.Store(false)
		s.wantWholeUndo()
		s.wantAll("a replay", 0)
	})
}

func TestAnUndoCountsLaterMessagesThatHaveLeftTheLog(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes)
		s.send(90)
		s.misapply(mistakes["size, local too"])
		s.send(30)
		kept := int(s.state().First)
		s.keepLocal(localBytes)
		s.age()
		u := s.undo()
		coretest.Want(s, "partial, and missing", []any{u.Partial, u.Missing}, []any{true, kept - 90})
		coretest.Want(s, "a replay", s.read(from("first")).take(all), slices.Concat(span(0, 90, 1), span(kept, s.sent, 1)))
	})
}

func TestAnUndoTakesFromTheTargetWhatTheLogLacks(t *testing.T) {
	for _, name := range []string{"deletion", "virtual host"} {
		for _, down := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", outage: ", down), func(t *testing.T) {
				inFakeTime(t, withUndo, func(s *site) {
					s.keepLocal(8 * localBytes)
					s.send(300)
					before, id := s.state(), s.Host().QueueNamed("s").ID
					uploaded := before.Cold.Last().End
					coretest.Want(s, "some are cold, and others in both places", 0 < before.First && before.First+16 < uploaded.Offset, true)
					undo := coldLosses[name](s)
					pass(time.Minute)
					store := s.Broker.Internals().Store
					cut := pins.Change{Set: store.History().Pins, Cuts: []pins.Cut{{Queue: id, Record: uploaded.Record - 8}}} // as on a full disk
					cut.Losses = nil
					s.Succeeds(store.CommitFloor(store.Term(), state.Floor{Record: store.Log.Last() + 1, Pins: &cut}))
					s.Succeeds(s.Compact())
					s.bucket.Down.Store(down)
					coretest.Want(s, "missing", undo(), 0)
					s.bucket.Down.Store(false)
					coretest.Want(s, "the first local offset", s.state().First, uploaded.Offset)
					coretest.Want(s, "messages", s.Client().Ready("s"), s.sent)
					s.wantAll("after the undo", 0)
					s.send(200)
					s.Crash(coretest.LoseIndex)
					s.wantAll("after later uploads", 0)
					s.wantNoProblem()
				})
			})
		}
	}
}

func TestAnUndoCountsAForgottenColdPart(t *testing.T) {
	inFakeTime(t, withUndo, func(s *site) {
		s.keepLocal(localBytes)
		s.send(90)
		cold := s.Host().QueueNamed("s").AsStream().ColdMessages()
		s.Client().DiscardQueue("s")
		store := s.Broker.Internals().Store
		set := store.History().Pins
		set.Losses = []pins.Loss{{Kind: pins.Undone, Record: store.Log.Last() + 1}} // replaces the deletion, as an eviction does
		s.Succeeds(store.CommitFloor(store.Term(), state.Floor{Pins: &pins.Change{Set: set}}))
		u := s.undo()
		coretest.Want(s, "partial, and missing", []any{u.Partial, u.Cold.Missing}, []any{true, cold})
	})
}

// TestEveryMistakeCanBeUndone plays random publishes, mistakes, undos, restarts and cleanings of the target.
func TestEveryMistakeCanBeUndone(t *testing.T) {
	policies := slices.Sorted(maps.Keys(mistakes))
	for seed := range uint64(testsize.Pick(2, 6, 400)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inFakeTime(t, broker.Config{RetainBytes: 1 << 18, UndoTime: 24 * time.Hour}, func(s *site) {
				random := rand.New(rand.NewPCG(seed, 0))
				undo := func() {
					if s.state().Oldest() > 0 {
						s.wantWholeUndo()
					}
					coretest.Want(s, "messages", s.Client().Ready("s"), s.sent)
				}
				s.keepLocal(localBytes)
				s.send(60)
				for range 25 {
					switch random.IntN(8) {
					case 0, 1:
						s.send(1 + random.IntN(40))
					case 2, 3:
						s.Policy("^s$", mistakes[policies[random.IntN(len(policies))]])
						pass(time.Minute)
						s.keepLocal(localBytes)
					case 4:
						undo()
					case 5:
						s.age()
					case 6:
						[...]func(){s.Restart, func() { s.Crash() }, func() { s.Crash(coretest.LoseIndex) }}[random.IntN(3)]()
					case 7:
						s.Client().DiscardQueue("s")
						s.wantWholeDeletionUndo()
					}
				}
				undo()
				s.clean()
				s.wantAll("a replay", 0)
			})
		})
	}
}
