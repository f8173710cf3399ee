package measure

import (
	"fmt"
	"math/rand/v2"
	"strings"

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

var words = strings.Fields("black blue green white steel cotton wooden glass desk lamp chair shelf cable bottle jacket basket")

// order returns the first size bytes of an order, with fixed keys and random values.
func order(r *rand.Rand, size int) []byte {
	word := func() string { return words[r.IntN(len(words))] }
	body := fmt.Appendf(nil, `{"event":"order.created","id":"%016x%016x","time":%d,"customer":{"id":%d,"email":"%s%d@example.com"},"items":[`,
		r.Uint64(), r.Uint64(), 1_800_000_000_000+r.Int64N(1e6), r.IntN(1e7), word(), r.IntN(1e4))
	for len(body) < size {
		body = fmt.Appendf(body, `{"sku":"SKU-%06d","name":"%s %s","quantity":%d,"price":%.2f,"currency":"EUR"},`,
			r.IntN(1e6), word(), word(), 1+r.IntN(5), 200*r.Float64())
	}
	return body[:size]
}
