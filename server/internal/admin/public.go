package admin

import "net/http"

// serveIfPublic answers a request without a valid login if its endpoint needs none, and reports whether it did. As in RabbitMQ, these
// are the version, the login method, and the health checks for Kubernetes probes.
func (a *API) serveIfPublic(w http.ResponseWriter, r *http.Request) bool {
	if r.Method != get && r.Method != http.MethodHead {
		return false
	}
	segments, _ := split(r.URL.EscapedPath()) // a malformed path has none
	for i := range a.routes {
		e := &a.routes[i]
		if _, ok := e.match(segments); ok && e.method == get {
			if e.need != public {
				return false
			}
			a.serve(w, &request{Request: r, api: a, client: clientOf(r)})
			return true
		}
	}
	return false
}
