package measure

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// order returns the first size bytes of a JSON order.
func order(r *rand.Rand, size int) []byte {
	head := fmt.Appendf(nil, `{"event":"order.created","id":"%016x%016x","time":%d,`, r.Uint64(), r.Uint64(), 1_800_000_000_000+r.Int64N(1e6))
	return appendPurchase(head, r, size)[:size]
}

var words = strings.Fields("black blue green white steel cotton wooden glass desk lamp chair shelf cable bottle jacket basket")

// appendPurchase appends the customer of an order, and then items until body has at least size bytes. Keys are fixed and values random.
// The list of items is left open, with a comma after each.
func appendPurchase(body []byte, r *rand.Rand, size int) []byte {
	word := func() string { return words[r.IntN(len(words))] }
	body = fmt.Appendf(body, `"customer":{"id":%d,"email":"%s%d@example.com"},"items":[`, r.IntN(1e7), word(), r.IntN(1e4))
	for len(body) < size {
		body = fmt.Appendf(body, `{"sku":"SKU-%06d","name":"%s %s","quantity":%d,"price":%.2f,"currency":"EUR"},`,
			r.IntN(1e6), word(), word(), 1+r.IntN(5), 200*r.Float64())
	}
	return body
}
