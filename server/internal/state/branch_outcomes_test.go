package state

import (
	"math"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
)

func TestOutcomeListFindsWhatAMapWould(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	list, model := outcomeList{first: math.MaxUint32 - 5000}, make(map[BranchID]*branch)
	for step := range 50_000 {
		id := schema.MessageID(schema.BranchUser{}, strconv.Itoa(random.IntN(3000)))
		if random.IntN(4) == 0 && list.find(id) != model[id] {
			t.Fatalf("step %d: %s is %p, want %p", step, id, list.find(id), model[id])
		}
		if old := model[id]; old != nil {
			old.charged = 0
		}
		model[id] = &branch{id: id, charged: 1}
		list.add(model[id])
		for most := []int{100, 2000, 500, 0, 50}[step/10_000]; len(list.all) > most; list.removeOldest() {
			if oldest := list.all[0]; !oldest.dropped() {
				delete(model, oldest.id)
			}
		}
	}
}
