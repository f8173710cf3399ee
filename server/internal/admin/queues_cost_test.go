package admin_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// It is not parallel, because it counts the allocations of the whole process.
func TestAPageOfQueuesReadsOnlyItsOwn(t *testing.T) {
	const queues, mostPerQueue = 4000, 200 // bytes; a queue's snapshot has over 500
	f := newFixture(t)
	declared := make([]string, queues)
	for i := range declared {
		declared[i] = fmt.Sprintf(`{"name":"q%d","vhost":"/","durable":true}`, i)
	}
	f.want(204, "POST", "/api/definitions", `{"queues":[`+strings.Join(declared, ",")+"]}")
	for _, order := range []string{"", "&sort=name&sort_reverse=true"} {
		least := uint64(1 << 40)
		for range 5 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			f.want(200, "GET", "/api/queues?page=2&page_size=2"+order, "")
			runtime.ReadMemStats(&after)
			least = min(least, after.TotalAlloc-before.TotalAlloc)
		}
		if least > queues*mostPerQueue {
			t.Errorf("a page%s allocates %d bytes for each queue of the list", order, least/queues)
		}
	}
}
