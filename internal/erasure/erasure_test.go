package erasure

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestAKnownTimeReplacesAnUnknownOne(t *testing.T) {
	set := (*Set)(nil).With([]segment.Erased{{LSN: 3, Time: 70}, {LSN: 5}}).With([]segment.Erased{{LSN: 3}})
	if want := []segment.Erased{{LSN: 3, Time: 70}, {LSN: 5}}; !reflect.DeepEqual(set.All(), want) {
		t.Errorf("the set is %v, want %v", set.All(), want)
	}
}

func TestASetIsTheSameInWhateverStepsItGrew(t *testing.T) {
	var all []segment.Erased
	var grown *Set
	for random := rand.New(rand.NewPCG(1, 2)); len(all) < 5*maxRecent; {
		e := segment.Erased{LSN: 1 + segment.LSN(random.IntN(1000)), Time: 1 + random.Int64N(2), Offsets: []uint64{random.Uint64N(3)}}
		all, grown = append(all, e), grown.With([]segment.Erased{e})
		if len(all)%50 == 0 {
			whole := (*Set)(nil).With(all)
			if !reflect.DeepEqual(grown.All(), whole.All()) || !reflect.DeepEqual(grown.Find(e.LSN), whole.Find(e.LSN)) {
				t.Fatalf("the sets differ after %d steps", len(all))
			}
		}
	}
}

func TestASetOfSeveralHistoriesSurvivesPacking(t *testing.T) {
	all := []segment.Erased{{LSN: 2, Time: 5}, {LSN: 2, Time: 9}, {LSN: 4, Time: 9, Offsets: []uint64{0, 7}}, {LSN: 5}}
	for n := range 3 * listEntries {
		all = append(all, segment.Erased{LSN: segment.LSN(10 + n), Time: 20})
	}
	var got *Set
	for some, rest := got.With(all).Pack().Split(1); len(some) > 0; some, rest = rest.Split(1) {
		part, err := some.Unpack()
		if err != nil || len(part.All()) > listEntries {
			t.Fatalf("a part has %d entries, and the error %v", len(part.All()), err)
		}
		got = got.With(part.All())
	}
	if !reflect.DeepEqual(got.All(), all) {
		t.Errorf("the set has %d entries, which differ from the %d that were packed", len(got.All()), len(all))
	}
}

func TestWithoutKeepsWhatErasesMore(t *testing.T) {
	more := []segment.Erased{{LSN: 1, Time: 5}, {LSN: 2, Time: 5}, {LSN: 3, Time: 5, Offsets: []uint64{1, 2}}}
	covered := []segment.Erased{{LSN: 4}, {LSN: 5, Time: 5, Offsets: []uint64{1}}}
	other := (*Set)(nil).With([]segment.Erased{
		{LSN: 1, Time: 6}, {LSN: 2}, {LSN: 3, Time: 5, Offsets: []uint64{1}}, {LSN: 4, Time: 5}, {LSN: 5, Time: 5, Offsets: []uint64{1, 2}},
	})
	if got := (*Set)(nil).With(more).With(covered).Without(other).All(); !reflect.DeepEqual(got, more) {
		t.Errorf("the rest is %v, want %v", got, more)
	}
}
