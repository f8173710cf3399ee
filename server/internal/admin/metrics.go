package admin

import (
	"net/http"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// Metrics serves the pages for Prometheus.
type Metrics interface {
	// ServeHTTP serves those of the whole broker, and limits how many it writes at once.
	http.Handler
	// ServeScope serves those of a part of the broker.
	ServeScope(http.ResponseWriter, *http.Request, *monitor.Scope)
	// Size counts the objects in such a part. It writes nothing.
	Size(http.ResponseWriter, *http.Request, *monitor.Scope) int64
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
		return nil
	}
	err := r.memory.inTurn(func() error { return r.memory.reserve(pageCost + r.api.Metrics.Size(w, r.Request, p.scope)*seriesCost) })
	if err == nil {
		r.api.Metrics.ServeScope(w, r.Request, p.scope)
	}
	return err
}

func metrics(r *request) (any, error) {
	if r.api.Metrics == nil {
		return nil, notFound
	}
	if r.user.MayMonitor() {
		return metricsPage{}, nil
	}
	return metricsPage{&monitor.Scope{VHost: r.mayEnter, Connection: r.seesConnection}}, nil
}
