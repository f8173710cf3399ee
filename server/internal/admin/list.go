package admin

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/monitor"
)

// columns are the fields of one kind of object: each is made only where somebody wants it. A field that is absent is not told
// (API-09).
type columns[T any] map[string]func(*request, *T) any

// absent is a field that an object does not have.
type absent struct{}

// object returns the fields of an object, all or those that are named, each by a path with dots.
func (c columns[T]) object(r *request, of *T, wanted []string) object {
	o := make(object, len(c))
	if len(wanted) == 0 {
		for name, get := range c {
			if v := get(r, of); v != (absent{}) {
				o[name] = v
			}
		}
		return o
	}
	for _, path := range wanted {
		name, rest, nested := strings.Cut(path, ".")
		get := c[name]
		if get == nil {
			continue
		}
		v := get(r, of)
		if v == (absent{}) {
			continue
		}
		if !nested {
			o[name] = v
			continue
		}
		into := o
		for nested {
			inner, ok := v.(object)
			if !ok {
				break
			}
			next, _ := into[name].(object)
			if next == nil {
				next = object{}
				into[name] = next
			}
			into = next
			name, rest, nested = strings.Cut(rest, ".")
			if v, ok = inner[name]; !ok {
				break
			}
			if !nested {
				into[name] = v
			}
		}
	}
	return o
}

// at returns the value at a path with dots, nil if there is none.
func (c columns[T]) at(r *request, of *T, path string) any {
	name, rest, nested := strings.Cut(path, ".")
	get := c[name]
	if get == nil {
		return nil
	}
	v := get(r, of)
	for nested {
		inner, ok := v.(object)
		if !ok {
			return nil
		}
		name, rest, nested = strings.Cut(rest, ".")
		v = inner[name]
	}
	return v
}

// listing is a list of objects, of which a request may want a part (API-08).
type listing[T any] struct {
	all     []T
	columns columns[T]
	name    func(*T) string
}

const (
	// mostOnPage is the largest page.
	mostOnPage = 500
	// maxColumns is how many columns a request may name.
	maxColumns = 500
	// maxSortKey is how much of a list or an object decides its place in the order.
	maxSortKey = 256
	// entryCost estimates what an entry of a list refers to, such as its names.
	entryCost = 64
)

// listPage is the part of a listing that a request has selected.
type listPage[T any] struct {
	all     []T
	columns columns[T]
	wanted  []string // nil means all columns
	page    object   // nil unless the request asks for a page
}

// selectFor implements selection.
func (l listing[T]) selectFor(r *request) (list, error) {
	query := r.URL.Query()
	total := len(l.all)
	all, err := l.named(query.Get("name"), query.Get("use_regex") == "true")
	if err != nil {
		return nil, err
	}
	if by := query.Get("sort"); by != "" {
		l.sort(r, all, by, query.Get("sort_reverse") == "true")
	}
	var wanted []string
	if text := query.Get("columns"); text != "" {
		if wanted = strings.SplitN(text, ",", maxColumns+1); len(wanted) > maxColumns {
			return nil, badRequest(fmt.Sprintf("columns has more than %d names", maxColumns))
		}
	}
	var page object
	if query.Has("page") {
		n, err := positive(query.Get("page"), "page")
		if err != nil {
			return nil, err
		}
		size := 100
		if query.Has("page_size") {
			if size, err = positive(query.Get("page_size"), "page_size"); err != nil {
				return nil, err
			}
		}
		if size > mostOnPage {
			return nil, badRequest(fmt.Sprintf("page_size is %d, and at most %d", size, mostOnPage))
		}
		pages := (len(all) + size - 1) / size
		if n > max(pages, 1) {
			return nil, badRequest(fmt.Sprintf("page %d is behind the last, which is %d", n, max(pages, 1)))
		}
		page = object{
			"filtered_count": len(all), "item_count": min(size, len(all)-(n-1)*size), "page": n, "page_count": max(pages, 1), "page_size": size, "total_count": total,
		}
		all = slices.Clone(all[(n-1)*size : min(n*size, len(all))]) // frees the other pages
	}
	size := int64(cap(all)) * (int64(reflect.TypeFor[T]().Size()) + entryCost)
	return listPage[T]{all, l.columns, wanted, page}, r.memory.reserve(streamCost + size)
}

// write implements list.
func (l listPage[T]) write(w http.ResponseWriter, r *request) error {
	w.Header().Set("Content-Type", "application/json")
	out := bufio.NewWriterSize(w, 32<<10) // keeps its first error
	end := "]"
	if l.page != nil {
		head, err := json.Marshal(l.page)
		if err != nil {
			return err
		}
		_, _ = out.Write(head[:len(head)-1])
		_, _ = out.WriteString(`,"items":`)
		end = "]}"
	}
	_ = out.WriteByte('[')
	largest := streamCost / 2
	for i := range l.all {
		if i > 0 {
			_ = out.WriteByte(',')
		}
		var one []byte
		err := r.memory.inTurn(func() (err error) {
			if one, err = json.Marshal(l.columns.object(r, &l.all[i], l.wanted)); err == nil && len(one) > largest {
				err, largest = r.memory.reserve(int64(len(one)-largest)), len(one)
			}
			return err
		})
		if err != nil {
			return err
		}
		if _, err := out.Write(one); err != nil {
			return err
		}
	}
	_, _ = out.WriteString(end)
	return out.Flush()
}

// named returns the objects whose name has a text in it, or matches an expression.
func (l listing[T]) named(text string, expression bool) ([]T, error) {
	if text == "" {
		return l.all, nil
	}
	lower := strings.ToLower(text)
	matches := func(name string) bool { return strings.Contains(strings.ToLower(name), lower) }
	if expression {
		e, err := monitor.CompileFilter("(?i)" + text)
		if err != nil {
			return nil, badRequest("name is not a regular expression: " + err.Error())
		}
		matches = e.MatchString
	}
	return slices.Clone(slices.DeleteFunc(l.all, func(one T) bool { return !matches(l.name(&one)) })), nil
}

// sort sorts by a field that is made once for each object. Samples are left to those that are shown: there may be 100,000 others.
func (l listing[T]) sort(r *request, all []T, by string, reverse bool) {
	wanted := r.ranges
	r.ranges = nil
	defer func() { r.ranges = wanted }()
	type keyed struct {
		key any
		of  T
	}
	keys := make([]keyed, len(all))
	for i := range all {
		keys[i] = keyed{sortKey(l.columns.at(r, &all[i], by)), all[i]}
	}
	slices.SortStableFunc(keys, func(a, b keyed) int {
		if reverse {
			a, b = b, a
		}
		return compare(a.key, b.key)
	})
	for i := range keys {
		all[i] = keys[i].of
	}
}

// sortKey replaces a list or an object, which may be large, with the beginning of its text.
func sortKey(v any) any {
	switch v.(type) {
	case object, []any:
		return fmt.Sprintf("%.*s", maxSortKey, fmt.Sprint(v))
	}
	return v
}

// compare puts what is missing first, then numbers, then texts.
func compare(a, b any) int {
	x, xIsNumber := numeric(a)
	y, yIsNumber := numeric(b)
	if xIsNumber && yIsNumber {
		return cmp.Compare(x, y)
	}
	rank := func(v any, number bool) int {
		switch {
		case v == nil || v == (absent{}):
			return 0
		case number:
			return 1
		}
		return 2
	}
	if c := cmp.Compare(rank(a, xIsNumber), rank(b, yIsNumber)); c != 0 {
		return c
	}
	return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
}

func numeric(v any) (float64, bool) {
	switch v := v.(type) {
	case int:
		return float64(v), true
	case int64:
		return float64(v), true
	case uint64:
		return float64(v), true
	case float64:
		return v, true
	case bool:
		if v {
			return 1, true
		}
		return 0, true
	}
	return 0, false
}

func positive(text, name string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, badRequest(fmt.Sprintf("%s is %q, not a number from 1", name, text))
	}
	return n, nil
}
