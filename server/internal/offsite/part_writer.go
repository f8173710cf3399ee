package offsite

import (
	"cmp"
	"context"
	"time"
)

const (
	// partsAtOnce hides the bucket's latency, and bounds memory.
	partsAtOnce = 8
	// slowPut is the time after which a put shows that the link is the limit. More puts would only take its bandwidth from the chunks.
	slowPut = 2 * time.Second
)

// partWriter uploads several parts at once. One goroutine uses it, and must call wait.
type partWriter struct {
	catalog *Catalog
	results chan putResult
	running int
	window  int   // the limit for running; it grows while puts are fast
	err     error // the first
}

type putResult struct {
	err  error
	slow bool
}

func newPartWriter(c *Catalog) *partWriter {
	return &partWriter{catalog: c, results: make(chan putResult, partsAtOnce), window: 1}
}

// put starts an upload, or returns the error of an earlier one. It does not keep content.
func (w *partWriter) put(ctx context.Context, name string, content []byte) error {
	for w.running >= w.window || len(w.results) > 0 {
		w.collect()
	}
	if w.err != nil {
		return w.err
	}
	upload := w.catalog.prepare(name, content)
	w.running++
	go func() {
		began := time.Now()
		err := upload(ctx)
		w.results <- putResult{err, time.Since(began) > slowPut}
	}()
	return nil
}

func (w *partWriter) collect() {
	result := <-w.results
	w.running, w.err = w.running-1, cmp.Or(w.err, result.err)
	if result.slow {
		w.window = max(w.window/2, 1)
	} else {
		w.window = min(w.window+1, partsAtOnce)
	}
}

// wait waits for all uploads, and returns the first error.
func (w *partWriter) wait() error {
	for w.running > 0 {
		w.collect()
	}
	return w.err
}
