package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestDeathsAreCountedByCauseAndFate(t *testing.T) {
	f := newFixture(t)
	var want [4][3]uint64
	for fate, change := range []func(*queue.Rules){
		queue.Dropped:    func(*queue.Rules) {},
		queue.SentOnce:   func(r *queue.Rules) { r.DeadLetters = true },
		queue.SentSurely: func(r *queue.Rules) { r.DeadLetters, r.LettersAtLeastOnce = true, true },
	} {
		q, s := f.durable(), queue.NewSession(1, &sink{})
		r := queue.NoRules
		r.MaxLength = 5
		change(&r)
		q.SetRules(r, f.now)
		f.fill(q, 7, func(int) int64 { return 1000 })
		f.write()
		if _, err := q.Take(s, false, f.now); err != nil {
			t.Fatal(err)
		}
		if err := s.Settle(1, false, queue.Rejected); err != nil {
			t.Fatal(err)
		}
		f.now += 2000
		f.work(q)
		f.carry(q)
		want[queue.CauseMaxLength][fate], want[queue.CauseRejected][fate], want[queue.CauseExpired][fate] = 2, 1, 4
	}
	got := f.agenda.Totals().Classic
	if got.Died != want {
		t.Errorf("died, by cause and fate: %v, want %v", got.Died, want)
	}
	if got.Relieved != 7 {
		t.Errorf("%d found another queue for sure, want 7", got.Relieved)
	}
	var sum queue.ByType
	sum.Add(&queue.ByType{Quorum: got})
	sum.Add(&queue.ByType{Quorum: got})
	if sum.Quorum.Relieved != 14 || sum.Quorum.Got != 2*got.Got || sum.Quorum.Died[queue.CauseExpired][queue.Dropped] != 8 {
		t.Errorf("twice the same is %+v", sum.Quorum)
	}
}
