package measure

import (
	"math/rand/v2"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// distinctBytes is the size of all JSON bodies together. It is well above that of a chunk, so that the compressor never sees a body twice.
const distinctBytes = 16 << 20

func w3JSON(messages int) load.Workload {
	w, random := w3(messages), rand.New(rand.NewPCG(1, 1))
	w.ID += " with JSON bodies"
	for range distinctBytes / w.Size.Mean() {
		w.Bodies = append(w.Bodies, order(random, w.Size.Mean()))
	}
	return w
}
