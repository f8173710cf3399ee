package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// maxSearchLine bounds a line of a group's search. Results have only the start of a body.
const maxSearchLine = 8 << 20

// mergedSearch searches the logs of all groups at once. A result waits until no group can have a newer one. The groups are read
// meanwhile, because one that had to wait would keep other users from their turn to search.
//
// Record numbers belong to a group, so lines have resume in place of next: the value of that parameter that continues the search.
//
// The command has its own merge, inspect.mergeSearches. That one pulls from one log at a time, so it buffers nothing and reads no more
// than it prints. The two share only the rule that the newest result goes first.
type mergedSearch struct {
	limit int
	// inRecord says that the last result's record has further matches. They go beyond the limit, because a search resumes at a record.
	inRecord bool
	// next has the record at which each unfinished group continues; 0 is the end of its log.
	next     map[int]int64
	percent  map[int]int64
	searched map[int]int64
	found    int
	gap      *api.HistoryGap

	undecoded api.Undecoded
	unknown   uint64

	waiting map[int][]searchLine // each group's results and its last line
	reached map[int]time.Time    // how far back each running group has searched; zero if it has not said
}

// searchLine is a line of a group's search. fields is nil after the group's last line, or if the line is malformed.
type searchLine struct {
	part   *part
	fields map[string]json.RawMessage
	size   int
	time   time.Time // known.Time, or zero
	known  struct {
		Kind, Time              string
		LSN                     uint64
		More                    bool
		Percent, Searched, Next int64
		Gap                     *api.HistoryGap `json:"history_gap"`
		Undecoded               api.Undecoded
		Unknown                 uint64 `json:"unknown_outcomes"`
		Reason                  any    // of the API's own errors
	}
}

func mergeSearch(r *request) (any, error) {
	query := r.URL.Query()
	groups := r.groupsToSearch(query)
	if r.api.LogTool == nil || groups == nil { // its virtual host does not exist
		return searchMessages(r)
	}
	for _, text := range slices.Concat(query["from"], query["to"]) {
		if _, err := strconv.ParseUint(text, 10, 64); err == nil {
			return nil, badRequest("a record number in from or to needs the parameter group or vhost")
		}
	}
	s := &mergedSearch{next: make(map[int]int64), percent: make(map[int]int64), searched: make(map[int]int64)}
	s.waiting, s.reached = make(map[int][]searchLine), make(map[int]time.Time)
	s.limit, _ = strconv.Atoi(cmp.Or(query.Get("limit"), strconv.Itoa(defaultSearchLimit))) // the groups refuse a wrong one
	if !query.Has("resume") {
		for _, group := range groups {
			s.next[group] = 0
		}
		return s, nil
	}
	for text := range strings.SplitSeq(query.Get("resume"), ",") {
		var group int
		var record int64
		if _, err := fmt.Sscanf(text, "%d:%d", &group, &record); err != nil || record < 0 || r.api.checkGroup(int64(group)) != nil {
			return nil, badRequest("resume must be copied from a line of an earlier search")
		}
		s.next[group] = record
	}
	return s, nil
}

// start asks the groups, and returns their lines. A group may wait long for its turn to search.
func (s *mergedSearch) start(ctx context.Context, r *request) <-chan searchLine {
	lines := make(chan searchLine)
	for group, record := range s.next {
		query := r.URL.Query()
		query.Del("resume")
		if len(query["vhost"]) == 1 { // a shard refuses the names of the others' queues
			query["queue"] = slices.DeleteFunc(query["queue"], func(name string) bool {
				return !slices.Contains(r.groupsToSearch(url.Values{"vhost": query["vhost"], "queue": {name}}), group)
			})
		}
		if record > 0 {
			query.Set("to", strconv.FormatInt(record, 10))
		}
		s.reached[group] = time.Time{}
		p := r.ask(group, query, nil)
		go func() {
			in := bufio.NewScanner(p.in)
			in.Buffer(nil, maxSearchLine)
			for more := true; more; {
				line := searchLine{part: p}
				if more = in.Scan() && json.Unmarshal(in.Bytes(), &line.known) == nil; more {
					more, line.size = json.Unmarshal(in.Bytes(), &line.fields) == nil, len(in.Bytes())
					line.time, _ = time.Parse(time.RFC3339, line.known.Time) // not every line has one
				}
				select {
				case lines <- line:
				case <-ctx.Done():
					return
				}
			}
		}()
	}
	return lines
}

// write implements list.
func (s *mergedSearch) write(w http.ResponseWriter, r *request) error {
	if err := r.memory.reserve(int64(len(s.next)) * partCost); err != nil {
		return err
	}
	ctx, out, end := r.streamLines(w)
	defer end()
	lines := s.start(ctx, r)
	ended := make(map[int]bool)
	var faults []string
	var progressed time.Time
	for len(s.reached) > 0 && (s.found < s.limit || s.found == 0 || s.inRecord) {
		var line searchLine
		select {
		case line = <-lines:
		case <-ctx.Done():
			out.begin()
			return nil
		}
		group, known := line.part.group, &line.known
		switch {
		case line.fields == nil:
			delete(s.reached, group)
			if !ended[group] {
				r.missing = append(r.missing, group)
			}
		case line.part.status == http.StatusBadRequest && !out.begun:
			return badRequest(fmt.Sprint(known.Reason))
		case line.part.status != http.StatusOK || known.Kind == "error":
			ended[group] = true
			faults = append(faults, fmt.Sprintf("group %d: %v", group, known.Reason))
		case known.Kind == "end":
			ended[group], s.gap = true, s.gap.Later(known.Gap)
			s.undecoded.Add(known.Undecoded)
			s.unknown += known.Unknown
			s.percent[group], s.searched[group] = 100, known.Searched
			s.waiting[group] = append(s.waiting[group], line)
		case known.Kind == "progress":
			s.percent[group], s.searched[group] = known.Percent, known.Searched
			if s.reached[group] = cmp.Or(line.time, s.reached[group]); len(s.waiting[group]) == 0 {
				s.continueAt(group, known.Next)
			}
			if time.Since(progressed) > searchProgressEvery {
				progressed = time.Now()
				out.tell(s.summary("progress"))
			}
		default:
			if err := r.memory.reserve(int64(line.size)); err != nil {
				return err
			}
			s.waiting[group], s.reached[group] = append(s.waiting[group], line), line.time
		}
		s.sendResults(out)
	}
	out.tell(s.summary("end"))
	slices.Sort(r.missing)
	if len(faults) > 0 {
		out.tell(object{"kind": "error", "reason": strings.Join(faults, "; "), "missing_groups": r.missing})
	} else if len(r.missing) > 0 {
		out.tell(object{"kind": "error", "reason": "the search is incomplete: " + unavailable(r.missing), "missing_groups": r.missing})
	}
	return nil
}

// sendResults sends the waiting results that are known to be the newest.
func (s *mergedSearch) sendResults(out *lines) {
	for {
		group, ok := s.newest()
		if !ok || s.found >= s.limit && !s.inRecord {
			return
		}
		line := s.waiting[group][0]
		s.waiting[group] = s.waiting[group][1:]
		s.found++
		if s.inRecord = line.known.More; s.inRecord {
			s.continueAt(group, int64(line.known.LSN))
		} else {
			s.continueAt(group, int64(line.known.LSN)-1)
			if line.known.LSN <= 1 {
				delete(s.next, group)
			}
		}
		line.fields["group"], _ = json.Marshal(group) // a number
		line.fields["resume"], _ = json.Marshal(s.resume())
		out.tell(line.fields)
	}
}

// newest returns the group whose first waiting result is the next to send, if that is known. It applies the last lines that are due.
func (s *mergedSearch) newest() (group int, ok bool) {
	var when time.Time
	for g, waiting := range s.waiting {
		if len(waiting) == 0 {
			continue
		}
		if first := &waiting[0]; first.known.Kind == "end" {
			delete(s.waiting, g)
			s.continueAt(g, first.known.Next)
			if first.known.Next == 0 {
				delete(s.next, g)
			}
		} else if !ok || first.time.After(when) || first.time.Equal(when) && g < group {
			group, when, ok = g, first.time, true
		}
	}
	for g, reached := range s.reached {
		if len(s.waiting[g]) == 0 && (reached.IsZero() || reached.After(when)) {
			return 0, false
		}
	}
	return group, ok
}

// searchProgressEvery is the least time between two progress lines, however many groups report.
const searchProgressEvery = 100 * time.Millisecond

// continueAt records that a group has been searched after a record. 0 says nothing.
func (s *mergedSearch) continueAt(group int, record int64) {
	if at, unfinished := s.next[group]; unfinished && record > 0 && (at == 0 || record < at) {
		s.next[group] = record
	}
}

func (s *mergedSearch) resume() string {
	var texts []string
	for _, group := range slices.Sorted(maps.Keys(s.next)) {
		texts = append(texts, fmt.Sprintf("%d:%d", group, s.next[group]))
	}
	return strings.Join(texts, ",")
}

// summary is a progress line, or the last one.
func (s *mergedSearch) summary(kind string) object {
	o, percent, searched := object{"kind": kind}, int64(100), int64(0)
	for group := range s.next {
		percent = min(percent, s.percent[group])
	}
	for _, n := range s.searched {
		searched += n
	}
	if kind == "end" {
		o["found"] = s.found
	} else {
		o["percent"] = percent
	}
	if s.unknown > 0 {
		o["unknown_outcomes"] = s.unknown
	}
	if s.undecoded.Bodies > 0 {
		o["undecoded"] = s.undecoded
	}
	if s.gap != nil {
		o["history_gap"] = s.gap
	}
	if searched > 0 { // only administrators learn it
		o["searched"] = searched
	}
	if len(s.next) > 0 {
		o["resume"] = s.resume()
	}
	return o
}
