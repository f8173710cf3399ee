package logscan

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// FormerHosts finds the selected records of deleted virtual hosts whose names are in use again. --vhost selects them too, because that
// is how an operator recovers a host, but they may be another tenant's. The zero value finds none.
type FormerHosts struct {
	present map[string]uint32 // the ids of the selected names, as of record asOf
	asOf    segment.LSN
	found   map[string]formerRecords
}

type formerRecords struct {
	count uint64
	last  segment.LSN
}

// newFormerHosts is given the topology at the end of the log, and the names that were selected.
func newFormerHosts(t *history.Topology, end segment.LSN, names []string) FormerHosts {
	f := FormerHosts{present: make(map[string]uint32), asOf: end}
	for id, name := range t.VHosts() {
		if slices.Contains(names, name) {
			f.present[name] = id
		}
	}
	return f.WithoutCounts()
}

// AllFormerHosts covers all names, including those that now belong to another raft group. t is the topology at record end.
func AllFormerHosts(t *history.Topology, end segment.LSN) FormerHosts {
	f := FormerHosts{present: make(map[string]uint32), asOf: end}
	for name := range t.HostGroups() {
		f.present[name] = math.MaxUint32 // no record has this id
	}
	for id, name := range t.VHosts() {
		f.present[name] = id
	}
	return f.WithoutCounts()
}

// WithoutCounts returns a copy of f that has counted no records.
func (f *FormerHosts) WithoutCounts() FormerHosts {
	return FormerHosts{present: f.present, asOf: f.asOf, found: make(map[string]formerRecords)}
}

// Count reports whether a selected record is of a former host, and counts it if so. host is the name that its host had.
func (f *FormerHosts) Count(r segment.Record, host string) bool {
	id, exists := f.present[host]
	if !exists || id == r.VHost() || r.LSN() > f.asOf {
		return false
	}
	f.found[host] = formerRecords{count: f.found[host].count + 1, last: r.LSN()}
	return true
}

// CurrentID returns the id that a virtual host's name has at the end of the log.
func (f *FormerHosts) CurrentID(name string) (id uint32, ok bool) {
	id, ok = f.present[name]
	return id, ok
}

// Warn warns of the records that were counted.
func (f *FormerHosts) Warn(j *Job) {
	for _, host := range slices.Sorted(maps.Keys(f.found)) {
		records := f.found[host]
		j.Warn(logquery.Advice, "this includes %s of a deleted virtual host that was also named %s; use --from %d to exclude them",
			units.Count(records.count, "record"), display.Name(host), records.last+1)
	}
}

// Refuse returns an error if records of a former host of that name were counted.
func (f *FormerHosts) Refuse(host string) error {
	records, found := f.found[host]
	if !found {
		return nil
	}
	return fmt.Errorf("this includes %s of a deleted virtual host that was also named %s: use --from %d to exclude them, "+
		"or end --to-url with /%s to send them to the new one", units.Count(records.count, "message"), display.Name(host), records.last+1, url.PathEscape(host))
}
