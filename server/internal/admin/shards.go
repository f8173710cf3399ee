package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A sharded virtual host is one host to the API. A request about a queue goes to its shard, lists merge all shards, and the first shard
// answers the rest. The name of a shard in place of the host's selects that shard alone.

// groupInShards is groupFor for a request that names a sharded host.
func (s scope) groupInShards(v *access.VHost, names map[string]string, query url.Values, directory *access.State) int {
	if group, err := strconv.Atoi(query.Get("group")); err == nil && slices.Contains(v.Shards, group) {
		return group
	}
	queue := names["queue"]
	switch {
	case s.merge != nil:
		return AnyGroup
	case names["kind"] == "q":
		queue = names["destination"]
	case names["command"] == "queue":
		queue = query.Get("name")
	case s.at == atHost:
		queue = cmp.Or(queue, query.Get("queue")) // for endpoints that have it in their body
	}
	shard, _ := directory.ShardOf(v.Name, queue)
	return v.Shards[shard]
}

// resolveShard replaces the name of a shard in the path by that of its host.
func (r *request) resolveShard() {
	if r.place = r.names["vhost"]; r.place != "" && r.api.Broker != nil {
		p, _ := r.api.Broker.Access().Locate(r.place)
		r.names["vhost"] = p.Host.Name
	}
}

// groupsOf returns the groups of a virtual host, or all if there is no such host.
func (r *request) groupsOf(vhost string) (groups []int) {
	if v, ok := r.api.Broker.Access().VHost(vhost); ok {
		return v.Groups()
	}
	for group := range r.api.groupCount() {
		groups = append(groups, group)
	}
	return groups
}

// groupsToSearch returns the groups whose logs can have the virtual host and the queues of a search.
func (r *request) groupsToSearch(query url.Values) (groups []int) {
	if len(query["vhost"]) != 1 {
		return r.groupsOf("")
	}
	directory := r.api.Broker.Access()
	v, _ := directory.VHost(query.Get("vhost"))
	if len(query["queue"]) == 0 || v.Shards == nil {
		return v.Shards
	}
	for _, queue := range query["queue"] {
		shard, _ := directory.ShardOf(v.Name, queue)
		groups = append(groups, v.Shards[shard])
	}
	return groups
}

// seesOnce is seesVHost for objects that every shard has. Only the first adds them to a merged list.
func (r *request) seesOnce(vhost string) bool {
	v, _ := r.api.Broker.Access().VHost(vhost)
	return (v.Shard == 0 || r.place != "") && r.seesVHost(vhost)
}

// ofShard returns a column that only the queues of a sharded host have.
func ofShard(get func(*access.VHost) int) func(*request, *monitor.Queue) any {
	return func(r *request, q *monitor.Queue) any {
		v, _ := r.api.Broker.Access().VHost(q.VHost)
		return orAbsent(get(&v), v.Shards != nil)
	}
}

// totalsShards reports whether the request describes a sharded host, whose first shard must ask the others for their statistics.
func (r *request) totalsShards() bool {
	return (r.path == hostsPath || r.path == hostPath) && r.place == r.names["vhost"] &&
		slices.ContainsFunc(r.api.Monitor.Hosts(r.seesOnce), func(h *state.Host) bool { return r.api.Broker.In(h).Sharded() })
}

// newVirtualHost returns the row of a virtual host.
func (r *request) newVirtualHost(v access.VHost) virtualHost {
	row := virtualHost{VHost: v}
	if v.Remote || v.Shards == nil || !r.totalsShards() || r.statsDisabled() {
		return row
	}
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	shards := *r
	shards.Request, shards.parts = r.Clone(ctx), nil
	for shard := 1; shard < len(v.Shards); shard++ {
		name := schema.ShardName(v.Name, shard)
		shards.URL.Path, shards.URL.RawPath = hostsPath+"/"+name, hostsPath+"/"+url.PathEscape(name)
		shards.ask(v.Shards[shard], r.wholeQuery()(0), nil)
	}
	for _, p := range shards.parts {
		var o object
		if !p.await(ctx) || p.status != http.StatusOK || p.decode(r.memory, &o) != nil {
			row.incomplete = true
		}
		p.close()
		row.others = append(row.others, o)
	}
	return row
}

// withOthers adds the other shards' values of a statistic to this one's.
func (v *virtualHost) withOthers(name string, own any) any {
	if v.others == nil || own == (absent{}) {
		return own
	}
	total := decodedCopy(own)
	for _, other := range v.others {
		total = sum(total, decodedCopy(other[name])) // sum may change what it has taken over, and a column may be read twice
	}
	return total
}

// decodedCopy returns a statistic as [part.decode] would.
func decodedCopy(v any) (copied any) {
	text, _ := json.Marshal(v) // numbers, and objects of them
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&copied) // it was just encoded
	return copied
}

// mergeHostExport adds the partitions of the other shards to the export of the first.
func mergeHostExport(r *request) (any, error) {
	all, err := gather[object](r, r.wholeQuery())
	if err != nil {
		return nil, err
	}
	if len(r.missing) > 0 {
		return nil, r.errMissing()
	}
	for _, list := range contentLists {
		items := []any{}
		for _, a := range all {
			some, _ := a.body[list].([]any)
			items = append(items, some...)
		}
		all[0].body[list] = items
	}
	return all[0].body, nil
}

// shardsOfHost returns the shards that a request gives a virtual host.
func shardsOfHost(b *body, v access.VHost, existed bool) ([]int, error) {
	present := int64(len(v.Groups()))
	switch n := b.number("shards", present); {
	case n == present:
		return v.Shards, nil
	case existed:
		return nil, badRequest(fmt.Sprintf("virtual host '%s' has %s, and that number cannot change", v.Name, units.Count(present, "shard")))
	case n < 1 || n >= groupdir.Max:
		return nil, badRequest(fmt.Sprintf("shards must be a number from 1 to %d", groupdir.Max-1))
	case b.has("group"):
		return nil, badRequest("give either group or shards")
	default:
		return make([]int, n), nil
	}
}
