package admin

import (
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// rabbitPrefix begins the default name of a RabbitMQ node. Monitoring checks build that name from a host's, so the API accepts it too.
const rabbitPrefix = "rabbit@"

// memberAt finds the member that has a host's name, or the only one that has its short name.
func memberAt(members []api.MemberStatus, host string) (name string, ok bool) {
	var short []string
	for _, m := range members {
		if m.Name == host {
			return m.Name, true
		}
		if isSameHost(m.Name, host) && !slices.Contains(short, m.Name) {
			short = append(short, m.Name)
		}
	}
	if len(short) != 1 {
		return "", false
	}
	return short[0], true
}

// isSameHost reports whether two names are equal, or one is the other without its domain.
func isSameHost(a, b string) bool {
	shortA, _, _ := strings.Cut(a, ".")
	shortB, _, _ := strings.Cut(b, ".")
	return strings.EqualFold(a, b) || strings.EqualFold(shortA, b) || strings.EqualFold(a, shortB)
}

func isThisMachine(host string) bool {
	own, err := os.Hostname()
	return host == "localhost" || host == "127.0.0.1" || err == nil && isSameHost(own, host)
}

// resolveNode turns rabbit@HOST into the name of the node on that host. It returns other names as they are.
func (r *request) resolveNode(name string) string {
	host, ok := strings.CutPrefix(name, rabbitPrefix)
	if !ok {
		return name
	}
	if r.api.Cluster == nil {
		if isThisMachine(host) {
			return r.nodeName()
		}
	} else if member, ok := memberAt(r.cluster().Members, host); ok {
		return monitor.NodePrefix + member
	}
	return name
}

// WithOwnName puts this node's name into a path that calls it rabbit@localhost, or by the name of its machine. The node must do that
// before it relays the request, because the leader's machine is another one. A member is never removed by such a name.
func (n *NodeAPI) WithOwnName(r *http.Request) *http.Request {
	if !strings.Contains(r.URL.Path, rabbitPrefix) {
		return r
	}
	segments, _ := split(r.URL.EscapedPath()) // a malformed path has none
	for i := range n.nodeRoutes {
		e := &n.nodeRoutes[i]
		names, _ := e.match(segments)
		host, ok := strings.CutPrefix(names["node"], rabbitPrefix)
		if !ok || !isThisMachine(host) {
			continue
		}
		status := n.api.Cluster.Status()
		if _, isMember := memberAt(status.Members, host); isMember {
			return r
		}
		escaped := strings.Split(strings.Trim(r.URL.EscapedPath(), "/"), "/")
		at := slices.Index(strings.Split(strings.Trim(e.path, "/"), "/"), "{node}")
		segments[at], escaped[at] = monitor.NodePrefix+status.Node, url.PathEscape(monitor.NodePrefix+status.Node)
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = "/"+strings.Join(segments, "/"), "/"+strings.Join(escaped, "/")
		return r
	}
	return r
}
