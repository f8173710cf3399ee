package store

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

// situation is an input of plan for a log of eight files with ten records each.
type situation struct {
	wants   []want
	limits  limits
	claimed []segment.Range // as whole files
}

func randomSituation(r *rand.Rand) *situation {
	rarely := func() bool { return r.IntN(5) == 0 }
	record := func() segment.LSN { return segment.LSN(1 + r.IntN(160)) }
	s := &situation{limits: limits{
		now: time.Unix(1e9, 0), room: r.Int64N(400), short: rarely(), held: rarely(), replaysFrom: record(), uploadsFrom: record(),
	}}
	s.limits.batchesFrom = min(s.limits.replaysFrom, s.limits.uploadsFrom, record())
	all := []claims.Claim{claims.From(claims.Queue, 1), claims.From(claims.History, record())}
	for range r.IntN(3) {
		from := record()
		all = append(all, claims.Claim{Owner: claims.Removal, Range: segment.Range{From: from, To: from + 5}})
	}
	for _, c := range all[1:] {
		s.claimed = append(s.claimed, c.Range)
	}
	s.limits.claims = claims.BoundsOf(all)
	for range r.IntN(10) {
		first := segment.LSN(1 + 10*r.IntN(8))
		w := want{fileGroup: fileGroup{from: first, to: first + 9}, reason: reason(r.IntN(len(reasons))), poll: time.Duration(1+r.IntN(9)) * time.Second}
		switch {
		case w.reason == toErase && rarely():
			w.fileGroup = fileGroup{}
		case w.reason == toErase || w.reason == toRegroup:
			w.batches, w.cost = w.reason == toRegroup || !rarely(), r.Int64N(100)
		case w.reason == toExpire:
			w.gain = r.Int64N(100)
		default:
			w.to, w.gain = w.to+segment.LSN(10*r.IntN(4)), 1+r.Int64N(100)
		}
		if rarely() {
			w.delay = delay("not yet")
		}
		if rarely() {
			w.retry = retry{err: errors.New("injected"), notBefore: s.limits.now.Add(time.Duration(r.IntN(7)-3) * time.Second), failing: !rarely()}
		}
		s.wants = append(s.wants, w)
	}
	return s
}

// allows restates the rules that protect data, without the planner's code.
func (s *situation) allows(w want) bool {
	l, keepsAll := &s.limits, w.reason == toErase || w.reason == toRegroup
	claimed := slices.ContainsFunc(s.claimed, func(c segment.Range) bool { return c.From <= w.to && w.from <= c.To })
	return w.delay == nil && (keepsAll || !claimed) && (!w.batches || w.to < l.batchesFrom) && w.cost <= l.room &&
		!w.retry.notBefore.After(l.now) && (!l.held || w.to == 0 || w.reason == toCompact || w.reason == toExpire)
}

func TestThePlannerPicksTheFirstAllowedWantOrATimeToWake(t *testing.T) {
	t.Parallel()
	merges := 0
	for seed := range uint64(testsize.Pick(5000, 50_000, 500_000)) {
		s := randomSituation(rand.New(rand.NewPCG(seed, 0)))
		fail := func(what string) { t.Fatalf("seed %d: %s\n%+v", seed, what, s) }
		for len(s.wants) > 0 { // each job succeeds
			before, limits := slices.Clone(s.wants), s.limits
			next, wake := plan(s.wants, &s.limits)
			if again, wakeAgain := plan(s.wants, &s.limits); again != next || wakeAgain != wake || !reflect.DeepEqual(before, s.wants) || !reflect.DeepEqual(limits, s.limits) {
				fail("plan is not pure")
			}
			allowed := slices.DeleteFunc(before, func(w want) bool { return !s.allows(w) })
			if next == nil {
				if len(allowed) > 0 {
					fail("a want waits for nothing")
				}
				s.checkWake(wake, fail)
				break
			}
			if !s.allows(*next) {
				fail("the job is not allowed")
			}
			if s.checkOrder(next, allowed, fail) {
				merges++
			}
			job := *next
			s.wants = slices.DeleteFunc(s.wants, func(w want) bool { return w.overlaps(&job) })
		}
	}
	if next, wake := plan(nil, &limits{}); next != nil || wake != never || merges == 0 {
		t.Errorf("without wants: %v and %v; %d merges", next, wake, merges)
	}
}

// checkWake requires a timer for each want, except for those that only lack room and can wait.
func (s *situation) checkWake(wake time.Duration, fail func(string)) {
	latest := never
	for _, w := range s.wants {
		if w.reason == toErase || w.cost <= s.limits.room {
			latest = min(latest, max(w.poll, w.retry.notBefore.Sub(s.limits.now)))
		}
	}
	if wake <= 0 || wake > latest {
		fail("it wakes after " + wake.String())
	}
}

// checkOrder checks that a job serves the most urgent want, and reports whether it serves one of another reason.
func (s *situation) checkOrder(job *want, allowed []want, fail func(string)) (merged bool) {
	isStuck := func(w want) bool { return w.reason == toErase && w.retry.failing }
	first, most := job.reason, int64(0) // of the wants that the job serves
	for _, w := range allowed {
		if most = max(most, w.gain); job.covers(&w) && job.reason.dropsRecords() && !isStuck(w) {
			first = min(first, w.reason)
		}
	}
	if s.limits.short && most > 0 {
		if !slices.ContainsFunc(allowed, func(w want) bool { return w.gain == most && job.covers(&w) }) {
			fail("a short disk waits for space")
		}
		return false
	}
	for _, w := range allowed {
		switch {
		case !isStuck(w) && (w.reason < first || isStuck(*job)):
			fail("a more urgent want waits")
		case job.reason == toErase && w.reason.dropsRecords() && !w.retry.failing && w.covers(job):
			fail("a file is rewritten twice")
		}
	}
	return first < job.reason
}
