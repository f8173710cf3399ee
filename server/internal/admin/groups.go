package admin

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// Groups reaches the leaders of all groups of a cluster.
type Groups interface {
	// Count returns the number of groups, which only grows.
	Count() int
	// Ask has the API of a group's leader answer a request, after [AsPart]. It writes nothing if no leader takes the request.
	// operator selects [API.Operator].
	Ask(w http.ResponseWriter, r *http.Request, group int, operator bool)
}

type partKey struct{}

// AsPart marks a request that another API has sent for a user who has logged in there. Its credentials are checked again, but the login
// is neither counted nor delayed, so no client may be able to set the mark. The answer covers only this API's group.
func AsPart(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), partKey{}, true))
}

func isPart(r *http.Request) bool { return r.Context().Value(partKey{}) != nil }

func (a *API) groupCount() int {
	if a.Groups == nil {
		return 1
	}
	return a.Groups.Count()
}

func (a *API) hasGroups() bool { return a.groupCount() > 1 }

// checkGroup refuses a group that does not exist.
func (a *API) checkGroup(group int64) error {
	if n := a.groupCount(); group < 0 || group >= int64(n) {
		return badRequest(fmt.Sprintf("group %d does not exist; there %s", group, groupRange(n)))
	}
	return nil
}

func groupRange(count int) string {
	if count == 1 {
		return "is only group 0"
	}
	return fmt.Sprintf("are groups 0 to %d", count-1)
}

// handler returns the function that answers a request, and whether that waits for other groups.
func (r *request) handler(e *route) (serve func(*request) (any, error), asks bool) {
	if !r.api.hasGroups() {
		return e.serve, false
	}
	switch group := r.groupFor(e); {
	case group == AnyGroup && e.scope.merge != nil && !isPart(r.Request):
		return e.scope.merge, true
	case group == AnyGroup || group == r.api.Group || group >= r.api.groupCount():
		return e.serve, r.totalsShards()
	case r.live:
		return func(r *request) (any, error) { return r.answerOf(group) }, true
	}
	return func(*request) (any, error) { return nil, errOtherGroup }, false
}

// groupFor returns the group that must answer the request, or AnyGroup.
func (r *request) groupFor(e *route) int {
	names := maps.Clone(r.names)
	names["vhost"] = r.place
	return e.scope.groupFor(names, r.URL.Query(), r.api.Broker.Access())
}

// errOtherGroup means that the nodes disagree about the group of a virtual host, which they do for a moment after it is created.
var errOtherGroup = &failure{http.StatusServiceUnavailable, "other_group", "the request has reached the wrong group; try again"}

// setMissing names groups in the header of the answer.
func (r *request) setMissing(groups []int) {
	if r.missing = groups; len(groups) > 0 {
		r.header.Set(api.MissingHeader, groupList(groups))
	}
}

func groupList(groups []int) string {
	texts := make([]string, len(groups))
	for i, g := range groups {
		texts[i] = strconv.Itoa(g)
	}
	return strings.Join(texts, ", ")
}

// missingIn reads api.MissingHeader.
func missingIn(h http.Header) (groups []int) {
	for text := range strings.SplitSeq(h.Get(api.MissingHeader), ", ") {
		if g, err := strconv.Atoi(text); err == nil {
			groups = append(groups, g)
		}
	}
	return groups
}

// unavailable says that groups cannot answer.
func unavailable(groups []int) string {
	if len(groups) == 1 {
		return fmt.Sprintf("group %d has no leader that answers", groups[0])
	}
	return fmt.Sprintf("groups %s have no leader that answers", groupList(groups))
}

// groupOfLog checks the parameter group, and returns the other parameters.
func (r *request) groupOfLog() (rest url.Values, err error) {
	query := r.URL.Query()
	group, err := wholeNumber(query, "group", 0)
	if err == nil {
		err = r.api.checkGroup(group)
	}
	query.Del("group")
	for i, name := range query["vhost"] { // a shard's log knows only the name of its host
		p, _ := r.api.Broker.Access().Locate(name)
		query["vhost"][i] = p.Host.Name
	}
	return query, err
}

// replicas returns the status of this API's group: that of the cluster, if it has only one.
func (r *request) replicas() *clusterView {
	if r.ownView == nil {
		r.ownView = r.cluster()
		if s := r.ownView.ClusterStatus; r.api.Group < len(s.Groups) {
			r.ownView = newClusterView(monitor.OfGroup(&s, r.api.Group))
		}
	}
	return r.ownView
}

// leaderless returns the groups that have no leader as far as this node knows. It is empty for a cluster with one group.
func (r *request) leaderless() (groups []int) {
	for _, g := range r.cluster().Groups {
		if g.Leader == "" {
			groups = append(groups, g.Group)
		}
	}
	return groups
}

// listsHost reports whether this group's rows of /api/vhosts include a virtual host. One group stands in for those that are missing.
func (r *request) listsHost(v *access.VHost, standsIn []int) bool {
	return !isPart(r.Request) || v.Group == r.api.Group || slices.Contains(standsIn, v.Group)
}
