package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/millrace-mq/millrace/internal/api"
)

// Each group filters and sorts its own rows of a list, and the API that the client has asked merges them as they arrive. It holds one
// row of each group. The rows travel as lines of JSON: a rowsHead, and then a rowKey and an object for each row.

// rowsHeader asks a group for a list in that form, and says how many rows are needed at most.
const rowsHeader = "Millrace-Rows"

type rowsHead struct {
	Total    int `json:"total"`
	Filtered int `json:"filtered"`
	Rows     int `json:"rows"` // that follow
}

// rowKey is a row's place in the order. The object may lack these fields.
type rowKey struct {
	Sort  any    `json:"sort"` // null, a number or a string
	VHost string `json:"vhost"`
	Name  string `json:"name,omitempty"` // orders the rows of a virtual host's shards
}

// wantedRows returns how many rows another API has asked for, or false if the request is a client's.
func (r *request) wantedRows() (int, bool) {
	if !isPart(r.Request) {
		return 0, false
	}
	n, err := strconv.Atoi(r.Header.Get(rowsHeader))
	return n, err == nil && n >= 0
}

// groupRows is one group's share of a list.
type groupRows[T any] struct {
	listPage[T]
	head rowsHead
}

// write implements list.
func (l groupRows[T]) write(w http.ResponseWriter, r *request) error {
	out := bufio.NewWriterSize(w, 32<<10) // keeps its first error
	lines, by := json.NewEncoder(out), r.URL.Query().Get("sort")
	_ = lines.Encode(l.head)
	err := l.each(r, func(i int, one []byte) error {
		if err := lines.Encode(l.key(r, &l.all[i], by)); err != nil {
			return err
		}
		_, _ = out.Write(one)
		return out.WriteByte('\n')
	})
	return cmp.Or(err, out.Flush())
}

// key has the sort field in a form that [compare] orders in the same way after a trip through JSON.
func (l groupRows[T]) key(r *request, of *T, by string) (k rowKey) {
	wanted := r.ranges
	r.ranges = nil // as in listing.sort
	defer func() { r.ranges = wanted }()
	for _, path := range []string{"vhost", "queue.vhost", "name"} { // of most objects, of consumers, and of virtual hosts
		if k.VHost, _ = l.columns.at(r, of, path).(string); k.VHost != "" {
			break
		}
	}
	k.Name, _ = l.columns.at(r, of, "name").(string)
	v := sortKey(l.columns.at(r, of, by))
	if n, ok := numeric(v); ok {
		k.Sort = n
	} else if v != nil && v != (absent{}) {
		k.Sort = fmt.Sprint(v)
	}
	return k
}

// rowSource is a group's rows, of which the first has been read.
type rowSource struct {
	*part
	head rowsHead // Rows counts those that are still unread
	key  rowKey
	row  []byte // nil after the last
}

// open reads the head and the first row.
func (s *rowSource) open(memory *claim) error {
	if s.status != http.StatusOK {
		return s.refusal(memory)
	}
	if err := s.decode(memory, &s.head); err != nil {
		return err
	}
	return s.advance(memory)
}

func (s *rowSource) advance(memory *claim) error {
	if s.key, s.row = (rowKey{}), nil; s.head.Rows <= 0 {
		return nil
	}
	s.head.Rows--
	key, err := s.line(memory)
	if err != nil {
		return err
	}
	if s.row, err = s.line(memory); err == nil && (json.Unmarshal(key, &s.key) != nil || !json.Valid(s.row)) {
		return errCutOff
	}
	return err
}

// mergedList is a list of all groups.
type mergedList struct {
	sources    []*rowSource
	page       object // nil unless the request asks for a page
	skip, rows int
}

func mergeList(r *request) (any, error) {
	query, rows := r.URL.Query(), math.MaxInt32
	if query.Has("page") {
		n, size, err := pageOf(query, rows)
		if err != nil {
			return nil, err
		}
		rows = min(n*size, rows)
	}
	header, unpaged := http.Header{rowsHeader: {strconv.Itoa(rows)}}, r.queryWithout("page", "page_size")
	parts, err := r.askAll(unpaged, header)
	if err != nil {
		return nil, err
	}
	if r.path == hostsPath {
		r.standIn(parts, unpaged(r.api.Group), header)
	}
	if slices.ContainsFunc(parts, func(p *part) bool { return p.status == http.StatusOK }) { // a connection need not use all shards
		parts = slices.DeleteFunc(parts, func(p *part) bool { return p.status == http.StatusNotFound && r.place != "" })
	}
	var l mergedList
	total := 0
	for _, p := range parts {
		s := &rowSource{part: p}
		if err := s.open(r.memory); errors.Is(err, errCutOff) {
			r.lose(p)
			continue
		} else if err != nil {
			return nil, err
		}
		l.sources, l.rows, total = append(l.sources, s), l.rows+s.head.Filtered, total+s.head.Total
	}
	if len(l.sources) == 0 {
		return nil, r.errMissing()
	}
	if query.Has("page") {
		n, size, err := pageOf(query, l.rows)
		if err != nil {
			return nil, err
		}
		l.page, l.skip = pageObject(n, size, total, l.rows), (n-1)*size
		l.rows = min(size, l.rows-l.skip)
	}
	return l, r.memory.reserve(streamCost)
}

// standIn asks this group again, so that it also lists the virtual hosts of the missing groups. Tools would take those for deleted.
func (r *request) standIn(parts []*part, query url.Values, header http.Header) {
	own := slices.IndexFunc(parts, func(p *part) bool { return p.group == r.api.Group })
	if len(r.missing) == 0 || own < 0 {
		return
	}
	header = maps.Clone(header)
	header.Set(api.MissingHeader, groupList(r.missing))
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	if again := r.ask(r.api.Group, query, header); again.await(ctx) && again.status == http.StatusOK {
		parts[own].close()
		parts[own] = again
	}
}

// write implements list.
func (l mergedList) write(w http.ResponseWriter, r *request) error {
	query := r.URL.Query()
	sorted, reverse := query.Get("sort") != "", isTrue(query, "sort_reverse")
	order := func(a, b *rowSource) int {
		byHost := cmp.Or(cmp.Compare(a.key.VHost, b.key.VHost), cmp.Compare(a.key.Name, b.key.Name))
		switch {
		case !reverse:
			return cmp.Or(compare(a.key.Sort, b.key.Sort), byHost)
		case sorted: // equal rows keep their order, as in listing.sort
			return cmp.Or(compare(b.key.Sort, a.key.Sort), byHost)
		}
		return -byHost
	}
	out, err := beginList(w, l.page)
	if err != nil {
		return err
	}
	sources := l.sources
	for i := range l.skip + l.rows {
		if sources = slices.DeleteFunc(sources, func(s *rowSource) bool { return s.row == nil }); len(sources) == 0 {
			return errCutOff
		}
		first := slices.MinFunc(sources, order)
		if i >= l.skip {
			if err := out.add(i-l.skip, first.row); err != nil {
				return err
			}
		}
		if err := first.advance(r.memory); err != nil {
			return err
		}
	}
	return out.end()
}
