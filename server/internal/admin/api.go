package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Config says what is administered.
type Config struct {
	Broker  *broker.Broker
	Monitor *monitor.Monitor
	MQTT    *mqtt.Server // nil has no sessions
	Metrics Metrics      // nil serves none
	Cluster Cluster      // nil on a single node
	// ProcessOf asks another node of the cluster for its figures. It may be nil.
	ProcessOf func(ctx context.Context, node string) (monitor.Process, bool)
	// Groups reaches all groups of a cluster, and Group is that of Broker. Groups is nil on a single node.
	Groups Groups
	Group  int
	// RestartBridge restarts one of the links that Monitor shows, and reports whether it still exists.
	RestartBridge func(bridge.Key) bool
	// AwaitBridges calls [bridge.Supervisor.AwaitSources] in this group, or in all. It is nil if no bridges run.
	AwaitBridges func(ctx context.Context, inAllGroups bool)
	// Backlogs is [bridge.Supervisor.Backlogs]. It is nil if no bridges run.
	Backlogs func(context.Context, *broker.VHost, *bridge.Future) ([]bridge.Backlog, error)
	// ResumeBridges ends the pause that follows a restore, and returns the number of virtual hosts that were paused.
	ResumeBridges func() (int, error)
	// SessionKeys returns the secrets from which the keys of the console's cookies are derived, so that all nodes of a cluster accept
	// them. The first secret makes new cookies. If it is nil, a random key is used, and sessions end with the API.
	SessionKeys func() [][]byte
	// Admitted, if not nil, is called when a request's user has logged in and its memory is counted. The result is called when that ends.
	Admitted func(*http.Request) (ended func())
	// Listeners and Certificates are those that clients come to.
	Listeners    func() []Listener
	Certificates func() []monitor.Certificate
	// PortFault says which port the server runs without. Unless it is empty, the node is not ready.
	PortFault string
	// CheckBridgeHosts refuses URIs whose hosts bridges may not dial. If it is nil, they may dial all.
	CheckBridgeHosts func(...spec.URI) error
	// MaxMessageSize returns the largest body that a request may give a message. It may be nil.
	MaxMessageSize func() uint64
	// PathPrefix is the path below which clients see the API, without a final slash. Requests arrive without it.
	PathPrefix string
	// LogTool reads the log; nil disables the routes that need it.
	LogTool logquery.Runner
	Schemas *bodies.Library // for decoding bodies; may be nil
	Backup  Backup          // nil disables its route
	// CheckBackup briefly compares the continuous backup with its target. It is nil if there is none.
	CheckBackup func(context.Context)
	// ErasedInBackup returns the fields of [api.Erase] about continuous backups, for an erasure that ends at a time. It may be nil.
	ErasedInBackup func(time.Time) (expires time.Time, outOfReach []string)
	// MaxHistoryTime is that of broker.Config, for warnings.
	MaxHistoryTime time.Duration
	// LogToolAt is LogTool on another node of the cluster, for the view Erasable. It is nil on a single node.
	LogToolAt func(node string) logquery.Runner
	Version   string
	Logger    *slog.Logger
}

// Listener is a port that is open.
type Listener struct {
	Protocol string // as RabbitMQ names it: amqp, amqp/ssl, http
	Address  net.Addr
}

// API serves the management API. Safe for concurrent use.
type API struct {
	Config
	users     users
	directory func() *access.State   // may return nil without a broker
	control   func() *access.Control // likewise
	routes    []route
	origins   *http.CrossOriginProtection
	sessions  sessions
	memory    *memory
	logins    chan struct{} // one for each that is being checked
	logTools  chan struct{} // one for each that runs
	backups   chan struct{} // one for each that is being sent
	// restrictedSearches admits one search at a time by users who are not administrators, so that they cannot occupy all logTools.
	restrictedSearches chan struct{}
	waitingSearches    atomic.Int32
	tails              tails

	applies sync.Map // of the running applies that have a token, by applyKey: their context.CancelCauseFunc

	began int64 // in ns; tells this API from that of another leader, or of an earlier run
	// replayedTo is a record after which the API has replayed no message. It spares most replays a look for their own copies.
	replayedTo atomic.Uint64

	settingGlobal sync.Mutex // makes checking the size of the global parameters and changing one a single step

	streams    context.Context // ends with the server
	endStreams context.CancelFunc
}

// users checks logins, and delays them after failures. A broker does that, or a node that has none.
type users interface {
	Login(with access.Credentials, loopback bool) (access.Login, error)
	LoginWait(peer string) time.Duration
	LoginEnded(peer string, succeeded bool)
}

// New returns the API of a broker.
func New(cfg Config) *API {
	a := newAPI(cfg, cfg.Broker, cfg.Broker.Alarms().MemoryLimit)
	a.directory, a.control = cfg.Broker.Access, cfg.Broker.Control
	a.began = time.Now().UnixNano()
	a.noteReplayed() // an earlier leader may have
	return a
}

// newAPI also serves [NodeAPI], whose Config has no Broker.
func newAPI(cfg Config, u users, memoryLimit func() int64) *API {
	a := &API{Config: cfg, users: u, routes: routes(), origins: http.NewCrossOriginProtection(), sessions: newSessions(cfg.SessionKeys, cfg.PathPrefix)}
	a.memory, a.logins, a.logTools = newMemory(memoryLimit), make(chan struct{}, maxLogins), make(chan struct{}, mostLogTools)
	a.restrictedSearches, a.backups = make(chan struct{}, 1), make(chan struct{}, mostBackups)
	a.streams, a.endStreams = context.WithCancel(context.Background())
	return a
}

// request is a request whose user is known.
type request struct {
	*http.Request
	api    *API
	user   access.Login
	client broker.Identity          // the zero value for the socket in the data folder
	local  bool                     // the caller is the owner of the data folder
	names  map[string]string        // what stands for the braces in the endpoint's path
	path   string                   // the endpoint's, for the log: a password may stand for the braces
	ranges map[string]monitor.Range // for which the request wants samples, by the group of numbers
	// entered caches mayEnter: a list may ask for each of 100,000 queues.
	entered map[string]bool
	view    *clusterView // caches cluster
	ownView *clusterView // caches replicas
	skipped []string     // the parts of an import that were left out

	scope scope
	// place is the virtual host as the path has it, which may be the name of a shard. names has the host's own name.
	place    string
	header   http.Header // of the answer
	parts    []*part     // asked of the groups
	partBody []byte      // that is sent to each group
	missing  []int       // the groups that have not answered

	rights       *rights // nil for the operator, and for short requests without a broker
	memory       *claim  // nil for the operator
	live         bool    // the answer goes into an event stream
	bodyRead     bool
	rawBody      []byte // caches raw
	bodyAdmitted bool

	stage   stage
	planRun *planRun // nil unless the request plans or applies
	// proposal, unless it is nil, takes the changes of settings, which are then not made.
	proposal   *proposal
	unlock     func() // releases the settings; nil unless they are locked
	planNumber int64  // see [access.Author.Plan]

	warnings []string // about its input
}

// ServeHTTP serves clients that log in with a name and password, or with a token (API-02).
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := a.origins.Check(r); err != nil {
		reply(w, &failure{http.StatusForbidden, "forbidden", "cross-origin requests are not allowed"})
		return
	}
	if r.URL.Path == sessionPath {
		a.serveSession(w, r)
		return
	}
	with, ok := credentials(r)
	var session *session
	if !ok {
		session = a.sessions.read(r)
	}
	inSession := session != nil
	if inSession {
		with.Name, with.Password = session.Name, session.Password
	}
	if !ok && !inSession {
		if !a.serveIfPublic(w, r) {
			askForLogin(w, r)
			w.WriteHeader(http.StatusUnauthorized)
		}
		return
	}
	var before *access.State
	if a.Broker != nil {
		before = a.Broker.Access()
		with.VHost = a.vhostInPath(r, before)
	}
	user, err := a.logIn(r, with, inSession)
	refused := err != nil || inSession && (user.Identity() != session.User || session.loggedOut(a.directory()))
	if refused && a.serveIfPublic(w, r) {
		return
	}
	if answer := uncheckedLogin(err); answer != nil {
		reply(w, answer)
		return
	}
	if refused {
		askForLogin(w, r)
		reply(w, &failure{http.StatusUnauthorized, "not_authorized", "Login failed"})
		return
	}
	asked := &request{Request: r, api: a, user: user, client: clientOf(r)}
	if a.Broker != nil || IsBackup(r) { // without a broker, no other request lasts
		rights, ctx, stop := a.watchRights(r, with, session, user, before)
		defer stop()
		asked.Request, asked.rights = r.WithContext(ctx), rights
	}
	a.admit(w, asked)
	if r.ContentLength != 0 && !asked.bodyRead {
		discardBody(w, r)
	}
}

// admit serves a request if its user has the memory for it.
func (a *API) admit(w http.ResponseWriter, r *request) {
	memory, end, err := a.memory.admit(w, r.Request, &r.user)
	if err != nil {
		reply(w, a.failureOf(r, err))
		return
	}
	defer end()
	if a.Admitted != nil {
		defer a.Admitted(r.Request)()
	}
	r.memory = memory
	a.serve(w, r)
}

// maxLogins is how many logins are checked at once; others wait. A check may be slow, and cannot be cancelled when its client leaves.
const maxLogins = 64

// logIn authenticates a request. A session is never delayed, because its user has logged in before.
func (a *API) logIn(r *http.Request, with access.Credentials, inSession bool) (access.Login, error) {
	client := clientOf(r)
	if isPart(r) {
		user, err := a.Broker.Control().Authenticate(with, client.Loopback)
		if err == nil {
			a.Broker.NoteLogin(user.Identity())
		}
		return user, err
	}
	if !inSession && !a.awaitLogin(r.Context(), client.Peer) {
		return access.Login{}, r.Context().Err()
	}
	select {
	case a.logins <- struct{}{}:
		defer func() { <-a.logins }()
	case <-r.Context().Done():
		return access.Login{}, r.Context().Err()
	}
	user, err := a.users.Login(with, client.Loopback)
	if errors.Is(err, errNoUsers) {
		return user, err
	}
	if !inSession && access.IsVerdict(err) {
		a.users.LoginEnded(client.Peer, err == nil)
	}
	if err != nil {
		a.Logger.Warn("HTTP login refused", "peer", client.Peer, "error", err)
	}
	return user, err
}

// uncheckedLogin returns the answer to a login that could not be checked, or nil. A 401 would end the console's session.
func uncheckedLogin(err error) *failure {
	switch {
	case errors.Is(err, errNoUsers):
		return errNoUsers
	case errors.Is(err, access.ErrUnavailable):
		return &failure{http.StatusServiceUnavailable, "login_unavailable", access.ErrUnavailable.Error()}
	}
	return nil
}

// awaitLogin delays a login if others from its address have failed. It returns false if the client disconnects.
func (a *API) awaitLogin(ctx context.Context, peer string) bool {
	wait := a.users.LoginWait(peer)
	if wait == 0 {
		return true
	}
	a.Logger.Info("delaying HTTP login after failed logins from the same address", "peer", peer, "wait", wait)
	return chans.Sleep(ctx, wait)
}

const challenge = `Basic realm="RabbitMQ Management"`

// clientOf returns what the transport knows about a request's client. Nothing else in this package looks at the connection, because
// that of a relayed request will be another node's.
func clientOf(r *http.Request) broker.Identity {
	return broker.Identity{Peer: r.RemoteAddr, TLS: r.TLS, Loopback: frontend.IsLocalRequest(r)}
}

// Operator returns the API for the owner of the data folder, who needs no login and may do everything.
func (a *API) Operator() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.serve(w, &request{Request: r, api: a, local: true, user: access.Login{User: operator}})
	})
}

// operator stands for the owner of the data folder where a user is named.
var operator = access.User{Name: access.OperatorName, Tags: []string{access.TagAdministrator}}

func (a *API) serve(out http.ResponseWriter, r *request) {
	w := &response{ResponseWriter: out}
	r.header = w.Header()
	defer func() {
		for _, p := range r.parts {
			p.close()
		}
		fault := recover()
		if fault == nil {
			return
		}
		if fault != http.ErrAbortHandler {
			a.Logger.Error("HTTP request failed with an internal error", "path", r.path, "error", fault, "stack", string(debug.Stack()))
		}
		if w.begun || fault == http.ErrAbortHandler {
			panic(http.ErrAbortHandler) // which breaks the connection, or half of an answer would pass for a whole one
		}
		reply(w, errInternal)
	}()
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("Vary", "Accept, Accept-Encoding, Origin")
	stage, segments, err := splitStage(r.URL.EscapedPath())
	if r.stage = stage; err != nil {
		reply(w, &failure{http.StatusBadRequest, "bad_request", err.Error()})
		return
	}
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var allowed []string
	for i := range a.routes {
		e := &a.routes[i]
		names, ok := e.match(segments)
		if !ok {
			continue
		}
		if e.method != method {
			allowed = append(allowed, e.method)
			continue
		}
		if failed := tooLong(names); failed != nil && (method == put || method == post) {
			reply(w, failed)
			return
		}
		for _, part := range []string{"queue", "exchange", "destination"} {
			if name, ok := names[part]; ok {
				names[part] = router.CleanName(name) // as declared (EXCH-05)
			}
		}
		if node, ok := names["node"]; ok {
			names["node"] = r.resolveNode(node)
		}
		r.names, r.path, r.scope = names, e.path, e.scope
		r.resolveShard()
		if failed := r.check(e.need); failed != nil {
			reply(w, failed)
			return
		}
		if r.ranges, err = rangesOf(r.URL.Query()); err != nil {
			a.answer(w, r, nil, err)
			return
		}
		if stage != 0 {
			answer, err := r.serveStage(e, segments)
			a.answer(w, r, answer, err)
			return
		}
		answer, err := r.run(e)
		if err == nil {
			r.awaitBridges()
			r.warnOfSkipped(w.Header())
			warnOfInput(w.Header(), r)
		}
		a.answer(w, r, answer, err)
		return
	}
	switch {
	case allowed == nil && a.Broker == nil:
		reply(w, r.noLeader())
	case allowed == nil:
		reply(w, notFound)
	case method == http.MethodOptions:
		w.Header().Set("Allow", strings.Join(append(allowed, http.MethodOptions), ", "))
	default:
		w.Header().Set("Allow", strings.Join(append(allowed, http.MethodOptions), ", "))
		w.WriteHeader(http.StatusMethodNotAllowed)
	}
}

// longestName is the size limit of a name: clients send its length in one byte.
const longestName = 255

func tooLong(names map[string]string) *failure {
	for part, name := range names {
		if len(name) > longestName {
			return &failure{http.StatusBadRequest, "bad_request", fmt.Sprintf("%s is longer than %d bytes", part, longestName)}
		}
	}
	return nil
}

// split takes a path apart. Its segments may hold any character, be it a slash (API-07).
func split(path string) ([]string, error) {
	segments := strings.Split(strings.Trim(path, "/"), "/")
	for i, s := range segments {
		name, err := url.PathUnescape(s)
		if err != nil {
			return nil, errors.New("invalid percent-encoding in the path: " + err.Error())
		}
		segments[i] = name
	}
	return segments, nil
}

// need is the access that an endpoint requires. Its results also depend on the user's permissions.
type need uint8

const (
	management    need = iota // any tag that allows the API
	inside                    // and access to the path's virtual host; the tag monitoring is enough to read
	policymaker               // the tag policymaker, and access to the path's virtual host
	monitoring                // the tag monitoring
	bridging                  // the tag monitoring or policymaker, and access as for inside
	administrator             // the tag administrator
	public                    // no login
)

// check authorizes a user, with RabbitMQ's texts (API-03). It also checks that the path's node and virtual host exist.
func (r *request) check(n need) *failure {
	refuse := func(why string) *failure { return &failure{http.StatusUnauthorized, "not_authorised", why} }
	u := &r.user
	switch {
	case n == public:
		return nil
	case !u.MayManage():
		return refuse("Not management user")
	case n == administrator && !u.MayAdminister():
		return refuse("Not administrator user")
	case n == monitoring && !u.MayMonitor():
		return refuse("Not monitor user")
	case n == policymaker && !u.MaySetPolicies(), n == bridging && !u.MaySetPolicies() && !u.MayMonitor():
		return refuse("Not policy maker user")
	}
	if node, ok := r.names["node"]; ok && !r.knowsNode(node) {
		return notFound
	}
	vhost, ok := r.names["vhost"]
	if !ok || n == administrator {
		return nil
	}
	// A user who may not list all virtual hosts gets the same refusal whether or not this one exists.
	_, exists := r.api.Broker.Access().VHost(vhost)
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case !(u.MayMonitor() && (reads || !exists)) && !r.mayEnter(vhost):
		return refuse("User not authorised to access virtual host")
	case exists:
		return nil
	case r.Method == http.MethodPut || r.Method == http.MethodPost:
		return errNoVHost
	}
	return notFound
}

// knowsNode reports whether the endpoint answers for a node. With several groups any node may lead one, and its groups answer.
func (r *request) knowsNode(name string) bool {
	if r.path == nodePath || r.path == memberPath || name == r.nodeName() {
		return true
	}
	return (r.path == memoryPath || r.api.hasGroups() && r.scope.at == atAny) && !isPart(r.Request) && slices.Contains(r.cluster().members, name)
}

// host is the virtual host in the path. It may have been deleted since check.
func (r *request) host() (*state.Host, error) {
	if h := r.api.Monitor.Host(r.names["vhost"]); h != nil {
		return h, nil
	}
	return nil, notFound
}

// mayEnter reports whether the user may see what is in a virtual host.
func (r *request) mayEnter(vhost string) bool {
	if r.local {
		return true
	}
	may, known := r.entered[vhost]
	if !known {
		if r.entered == nil {
			r.entered = make(map[string]bool)
		}
		may = r.user.MayEnter(r.api.Broker.Access(), vhost)
		if r.entered[vhost] = may; may {
			r.rights.dependOn(vhost)
		}
	}
	return may
}

// mayUse checks a permission in the virtual host of the path. Endpoints call it before they read a body.
func (r *request) mayUse(o access.Operation, resource access.Resource) error {
	return r.permits(r.names["vhost"]).Check(o, resource)
}

// maySee reports whether lists include a virtual host (API-12).
func (r *request) maySee(vhost string) bool { return r.user.MayMonitor() || r.mayEnter(vhost) }
