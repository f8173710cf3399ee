package metrics

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Config says what is measured.
type Config struct {
	Broker  *broker.Broker
	Monitor *monitor.Monitor
	Cluster monitor.Cluster // nil on a single node
	Version string
	// MQTT looks at what is there for its clients.
	MQTT func() MQTT
	// Groups returns the number of raft groups, and Group is that of Broker. Groups is nil on a single node.
	Groups func() int
	Group  int
	// WithOthers calls write with the handlers of the other groups that this node leads, and keeps their brokers open meanwhile.
	WithOthers func(w http.ResponseWriter, r *http.Request, write func(others []*Handler))
	// PerObject makes /metrics the same as /metrics/per-object.
	PerObject bool
}

// Handler serves the pages to everybody who can reach it. Safe for concurrent use.
type Handler struct {
	Config
	process prometheus.Gatherer // of the Go runtime and the process
	turns   chan struct{}       // as many as scrapes may run at once

	clusterName func() string
	measure     func() monitor.Process // set if there is no broker
}

const (
	// notable is how many queues /metrics names for having the most messages, and how many for having the oldest.
	notable = 50
	// atOnce is how many pages are written at once: with very many queues each takes memory.
	atOnce = 4
	// mostTime is how long a page may take, so that a client that stands still does not keep its turn.
	mostTime = time.Minute
)

// New makes a handler.
func New(cfg Config) *Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	name := func() string { return cfg.Broker.Access().ClusterName() }
	return &Handler{Config: cfg, process: r, turns: make(chan struct{}, atOnce), clusterName: name}
}

// ServeHTTP writes a page about the whole broker.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.serve(w, r, view{h, everything})
}

// ServeScope writes a page about a part of the broker. The caller limits how many are written at once, so that tenants cannot take the
// turns of the operator's Prometheus.
func (h *Handler) ServeScope(w http.ResponseWriter, r *http.Request, scope *monitor.Scope) {
	h.serve(w, r, view{h, scope})
}

func (h *Handler) serve(w http.ResponseWriter, r *http.Request, v view) {
	var write func(view, *page)
	withProcess := true
	var err error
	switch strings.TrimRight(r.URL.Path, "/") {
	case "":
		http.Redirect(w, r, "/metrics", http.StatusFound)
		return
	case "/metrics":
		write = view.totals
		if h.PerObject {
			write = view.perObject
		}
	case "/metrics/per-object":
		write = view.perObject
	case "/metrics/detailed":
		write, err = detailed(r.URL.Query())
		withProcess = false
	default:
		http.Error(w, "not found; use /metrics, /metrics/per-object or /metrics/detailed", http.StatusNotFound)
		return
	}
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if v.whole() {
		select {
		case h.turns <- struct{}{}:
			defer func() { <-h.turns }()
		default:
			http.Error(w, fmt.Sprintf("%d scrapes are already running; try again later", atOnce), http.StatusServiceUnavailable)
			return
		}
	}
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Now().Add(mostTime)) // a recorder of tests has none
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	send(w, r, func(p *page) {
		if h.leadsGroups() {
			h.WithOthers(w, r, func(others []*Handler) {
				views := []view{v}
				for _, other := range others {
					views = append(views, view{other, v.scope})
				}
				joined(p, views, write)
			})
		} else {
			write(v, p)
		}
		if withProcess {
			v.cluster(p)
			v.runtime(p)
		}
	})
}

// send writes a page in the format and the encoding that a client asks for.
func send(w http.ResponseWriter, r *http.Request, write func(*page)) {
	format := expfmt.NewFormat(expfmt.TypeTextPlain)
	p := &page{}
	if asked := expfmt.NegotiateAccept(r.Header, expfmt.DefaultOpenMetricsAcceptedFormats()...); asked.FormatType() == expfmt.TypeOpenMetrics {
		format, p.openMetrics = asked, true
	}
	w.Header().Set("Content-Type", string(format))
	w.Header().Set("Vary", "Accept, Accept-Encoding")
	out := io.Writer(w)
	if acceptsGzip(r) {
		w.Header().Set("Content-Encoding", "gzip")
		packed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // fails for unknown levels only
		defer packed.Close()
		out = packed
	}
	buffered := bufio.NewWriterSize(out, 32<<10)
	defer buffered.Flush()
	p.to = buffered
	write(p)
	p.end()
}

func acceptsGzip(r *http.Request) bool {
	for part := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, quality, _ := strings.Cut(strings.TrimSpace(part), ";")
		if name == "gzip" {
			return strings.ReplaceAll(quality, " ", "") != "q=0"
		}
	}
	return false
}
