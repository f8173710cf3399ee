package admin

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// scope says who answers an endpoint in a cluster with several groups.
type scope struct {
	at place
	// merge, if not nil, replaces the endpoint's handler. It asks the leaders of all groups, which run the handler.
	merge func(*request) (any, error)
}

// place is where a request goes first.
type place uint8

const (
	atNode      place = iota + 1 // the node that is asked
	atAny                        // the leader of group 0, or of any group while that has none
	atDirectory                  // the leader of group 0
	atHost                       // the leader of the virtual host in the path
	atLog                        // the leader of the group or virtual host in the query; otherwise that of group 0, or any that merges
	atNamed                      // the leader of the group in the body
)

var (
	ofNode      = scope{at: atNode}
	ofAny       = scope{at: atAny} // every group has a copy of the directory
	ofDirectory = scope{at: atDirectory}
	ofHost      = scope{at: atHost}
	ofLog       = scope{at: atLog}
	ofGroup     = scope{at: atNamed}

	listed     = merged(mergeList)
	located    = merged(findInGroups)
	everywhere = merged(doInGroups)

	listedInHost = ofShards(mergeList)
)

func merged(merge func(*request) (any, error)) scope { return scope{atAny, merge} }

// ofShards is ofHost for an endpoint that merges the answers of a sharded host's groups.
func ofShards(merge func(*request) (any, error)) scope { return scope{atHost, merge} }

// gathered is merged for a function that needs only the groups' whole answers.
func gathered[T any](merge func(*request, []answerFrom[T]) (any, error)) scope {
	return merged(func(r *request) (any, error) {
		all, err := gather[T](r, r.wholeQuery())
		if err != nil {
			return nil, err
		}
		return merge(r, all)
	})
}

// AnyGroup is the group of a request that the leader of every group can answer.
const AnyGroup = -1

// groupFor returns the group that must answer a request, or AnyGroup. A request for an unknown virtual host is refused by any group.
func (s scope) groupFor(names map[string]string, query url.Values, directory *access.State) int {
	ofVHost := func(name string) int {
		if directory == nil {
			return AnyGroup
		}
		switch p, ok := directory.Locate(name); {
		case !ok:
			return AnyGroup
		case p.Host.Shards == nil || p.Host.Name != name:
			return p.Group()
		default:
			return s.groupInShards(&p.Host, names, query, directory)
		}
	}
	switch {
	case s.at == atDirectory:
		return 0
	case s.at == atHost:
		return ofVHost(names["vhost"])
	case s.at != atLog:
		return AnyGroup
	case query.Has("group"):
		if group, err := strconv.Atoi(query.Get("group")); err == nil && group >= 0 {
			return group
		}
		return AnyGroup
	case len(query["vhost"]) == 1 || len(query["vhost"]) > 1 && s.merge == nil:
		return ofVHost(query.Get("vhost"))
	case s.merge == nil:
		return 0
	}
	return AnyGroup
}

// Router finds the group whose leader must answer a request. It is safe for concurrent use.
type Router struct{ routes []route }

// NewRouter returns a router for all endpoints.
func NewRouter() *Router { return &Router{routes()} }

// Group returns the group for a request, or AnyGroup. The group may not exist. directory may be nil. Group may replace r.Body with
// a reader of the same bytes.
func (t *Router) Group(r *http.Request, directory *access.State) int {
	_, segments, _ := splitStage(r.URL.EscapedPath()) // a malformed path has none
	for i := range t.routes {
		e := &t.routes[i]
		if e.method != r.Method && (e.method != get || r.Method != http.MethodHead) {
			continue
		}
		switch names, ok := e.match(segments); {
		case ok && e.scope.at == atNamed:
			return groupInBody(r)
		case ok:
			return e.scope.groupFor(names, r.URL.Query(), directory)
		}
	}
	return AnyGroup
}

// maxPeek is how much of a body is read before the login, to find its group.
const maxPeek = 1 << 10

// groupInBody returns 0 unless the body names a group. The endpoint refuses a body that is malformed or names another group.
func groupInBody(r *http.Request) int {
	start, _ := io.ReadAll(io.LimitReader(r.Body, maxPeek)) // the next read fails again
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), r.Body), r.Body}
	var named struct{ Group json.Number }
	_ = json.Unmarshal(start, &named)
	group, _ := strconv.Atoi(named.Group.String())
	return max(group, 0)
}
