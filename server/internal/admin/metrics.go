package admin

import (
	"net/http"

	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// Metrics serves the pages for Prometheus.
type Metrics interface {
	// ServeHTTP serves those of the whole broker, and limits how many it writes at once.
	http.Handler
	// ServeScope serves those of a part of the broker.
	ServeScope(http.ResponseWriter, *http.Request, *monitor.Scope)
}

// pageCost estimates the memory of a metrics page with its compressor, and seriesCost what each object adds.
const (
	pageCost   = 1 << 20
	seriesCost = 768
)

// metricsPage is an answer that Metrics writes. A nil scope is the whole broker.
type metricsPage struct{ scope *monitor.Scope }

func (p metricsPage) write(w http.ResponseWriter, r *request) error {
	if p.scope == nil {
		r.api.Metrics.ServeHTTP(w, r.Request)
	} else {
		r.api.Metrics.ServeScope(w, r.Request, p.scope)
	}
	return nil
}

func metrics(r *request) (any, error) {
	if r.api.Metrics == nil {
		return nil, notFound
	}
	if r.user.MayMonitor() {
		return metricsPage{}, nil
	}
	if r.api.Broker == nil { // so there are no objects to select
		return metricsPage{&monitor.Scope{}}, r.memory.reserve(pageCost)
	}
	var objects int64
	for _, h := range r.api.Broker.Hosts() {
		if r.mayEnter(h.Name) {
			objects += int64(h.QueueCount.Load()) + int64(h.ExchangeCount.Load())
		}
	}
	for _, c := range r.connections() {
		objects += 1 + int64(c.Channels)
	}
	scope := &monitor.Scope{VHost: r.mayEnter, Connection: r.seesConnection}
	return metricsPage{scope}, r.memory.reserve(pageCost + objects*seriesCost)
}
