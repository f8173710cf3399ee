package server

import (
	"cmp"
	"io"
	"net/http"

	"github.com/millrace-mq/millrace/internal/chans"
)

// probes maps the path of each probe to the check that it makes. A check returns why it fails, or "". Probes need no login, so they
// tell nothing but the server's phase, and that it lacks a port.
var probes = map[string]func(*Server) string{
	"/health/live":  func(*Server) string { return "" },
	"/health/ready": (*Server).whyNotReady,
	"/health/leader": func(s *Server) string {
		if why := s.whyNotServing(); why != "" {
			return why
		}
		return s.node.WhyNotLeader()
	},
	"/health/may-stop": func(s *Server) string { return s.node.WhyNotStop() },
}

// whyNotReady ignores alarms: consumers must still reach a broker that blocks publishers, since they make room.
func (s *Server) whyNotReady() string {
	if why := s.whyNotServing(); why != "" {
		return why
	}
	return cmp.Or(s.portFault, s.node.WhyNotReady())
}

func (s *Server) whyNotServing() string {
	switch {
	case chans.Closed(s.web.stopping):
		return "stopping"
	case !chans.Closed(s.web.serving): // the role may not be open yet
		return "starting"
	}
	return ""
}

// answerProbe answers a request for a probe, and reports whether it was one.
func (s *Server) answerProbe(w http.ResponseWriter, r *http.Request) bool {
	check := probes[r.URL.Path]
	if check == nil {
		return false
	}
	w.Header().Set("Cache-Control", "no-store")
	if r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions { // HAProxy's default is OPTIONS
		w.Header().Set("Allow", "GET, HEAD, OPTIONS")
		w.WriteHeader(http.StatusMethodNotAllowed)
	} else if why := check(s); why != "" {
		http.Error(w, why, http.StatusServiceUnavailable)
	} else {
		_, _ = io.WriteString(w, "ok\n") // the client may have gone
	}
	return true
}
