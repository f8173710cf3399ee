package admin

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/backoff"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// NodeConfig describes a node of a cluster for the time in which it has no broker.
type NodeConfig struct {
	Cluster Cluster
	// Access returns the node's own copy of the users. While it returns nil, logins get the status 503.
	Access func() *access.Control
	// LoginWait limits the delay after failed logins, like broker.Config.LoginWait.
	LoginWait time.Duration

	// The rest is as in [Config].
	SessionKeys  func() [][]byte
	Metrics      Metrics
	Admitted     func(*http.Request) (ended func())
	Listeners    func() []Listener
	PortFault    string
	Certificates func() []monitor.Certificate
	Backup       Backup
	PathPrefix   string
	Version      string
	Logger       *slog.Logger
}

// NodeAPI is the part of the API that needs no broker: the cluster's status, health checks, metrics, backups and the console's login.
// It answers other requests with the status 503. It is safe for concurrent use.
type NodeAPI struct {
	api        *API
	nodeRoutes []route // all routes of the API that take the name of a node, except for removals
}

// NewNodeAPI returns the API of a node. One serves for the life of the process.
func NewNodeAPI(cfg NodeConfig) *NodeAPI {
	a := newAPI(Config{
		Cluster: cfg.Cluster, SessionKeys: cfg.SessionKeys, Metrics: cfg.Metrics, Admitted: cfg.Admitted, PathPrefix: cfg.PathPrefix,
		Listeners: cfg.Listeners, PortFault: cfg.PortFault, Certificates: cfg.Certificates, Version: cfg.Version, Logger: cfg.Logger, Backup: cfg.Backup,
	}, &nodeUsers{control: cfg.Access, failures: backoff.Logins{Longest: cfg.LoginWait}}, func() int64 { return minPool * poolDivisor })
	a.control = cfg.Access
	a.directory = func() *access.State {
		if control := cfg.Access(); control != nil {
			return control.State()
		}
		return nil
	}
	nodeRoutes := slices.DeleteFunc(slices.Clone(a.routes), func(e route) bool { return !strings.Contains(e.path, "{node}") || e.path == memberPath })
	a.routes = slices.DeleteFunc(a.routes, func(e route) bool { return !isAboutNode(e.path) && !slices.Contains(leaderFirst, e.path) })
	return &NodeAPI{a, nodeRoutes}
}

// leaderFirst are the endpoints that a node answers only if it has no leader. The leader has the newest users, and only it knows
// whether publishers are blocked or connections refused.
var leaderFirst = []string{"/api/whoami", "/api/version", "/api/auth", "/api/health/checks/alarms", "/api/health/checks/below-node-connection-limit"}

// isAboutNode reports whether an endpoint describes the node that is asked.
func isAboutNode(path string) bool {
	if strings.Contains(path, "{vhost}") { // only a broker knows virtual hosts
		return false
	}
	return path == "/api/cluster" || path == backupstream.Path || path == api.AMQPPath || strings.HasPrefix(path, "/api/health") || strings.HasPrefix(path, "/metrics")
}

// Answers reports whether the node should answer a request itself even if it could relay it to a leader.
func (n *NodeAPI) Answers(r *http.Request) bool {
	segments, _ := split(r.URL.EscapedPath()) // a malformed path has none
	for i := range n.api.routes {
		if _, ok := n.api.routes[i].match(segments); ok {
			return !slices.Contains(leaderFirst, n.api.routes[i].path)
		}
	}
	return false
}

// ServeHTTP answers a request that has a login or a session.
func (n *NodeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) { n.api.ServeHTTP(w, r) }

// Operator returns the same API without a login, for the owner of the data folder.
func (n *NodeAPI) Operator() http.Handler { return n.api.Operator() }

// noLeader is the answer to a request that needs a broker. With several groups, the caller of the API has set api.MissingHeader.
func (r *request) noLeader() *failure {
	if r.missing = missingIn(r.header); len(r.missing) > 0 {
		return &failure{http.StatusServiceUnavailable, "no_leader", unavailable(r.missing)}
	}
	s := r.cluster()
	reason := "this node has no leader"
	if s.Leader != "" {
		reason = "the leader is not serving requests yet, or this node cannot reach it"
	}
	if s.Waiting != "" && r.user.MayMonitor() && r.URL.Path != "/api/live" { // the console shows that one's reason in its header
		reason = r.whyNotReady()
	}
	return &failure{http.StatusServiceUnavailable, "no_leader", reason}
}

var errNoUsers = &failure{http.StatusServiceUnavailable, "no_users", "this node cannot check logins now: it is starting, joining or changing its role"}

// nodeUsers checks logins against a node's own copy of the users.
type nodeUsers struct {
	control  func() *access.Control
	failures backoff.Logins
}

func (u *nodeUsers) Login(with access.Credentials, loopback bool) (access.Login, error) {
	control := u.control()
	if control == nil {
		return access.Login{}, errNoUsers
	}
	return control.Authenticate(with, loopback)
}

func (u *nodeUsers) LoginWait(peer string) time.Duration {
	return u.failures.Wait(backoff.AddressOf(peer), time.Now())
}

func (u *nodeUsers) LoginEnded(peer string, succeeded bool) {
	u.failures.Ended(backoff.AddressOf(peer), succeeded, time.Now())
}
