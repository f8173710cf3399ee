package admin

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// columns are the fields of one kind of object. Each is computed only if the request wants it (API-09).
type columns[T any] map[string]func(*request, *T) any

// sortOnly begins the name of a column that exists for the parameter sort. A whole object does not have it.
const sortOnly = "by_"

// absent is the value of a field that is left out.
type absent struct{}

// orAbsent returns v if the field is present.
func orAbsent[T any](v T, present bool) any {
	if !present {
		return absent{}
	}
	return v
}

// object returns the fields of an object, all or those that are named, each by a path with dots.
func (c columns[T]) object(r *request, of *T, wanted []string) object {
	o := make(object, len(c))
	if len(wanted) == 0 {
		for name, get := range c {
			if strings.HasPrefix(name, sortOnly) {
				continue
			}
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

// encoder returns a function that encodes what [columns.object] returns. Its result is valid until the next call. Whole objects are
// written field by field, because building and sorting a map for each costs as much as the encoding.
func (c columns[T]) encoder(r *request, wanted []string) func(*T) ([]byte, error) {
	if len(wanted) > 0 {
		return func(of *T) ([]byte, error) { return json.Marshal(c.object(r, of, wanted)) }
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(name string) bool { return strings.HasPrefix(name, sortOnly) })
	var text bytes.Buffer
	out := jsontext.NewEncoder(&text, json.DefaultOptionsV1())
	return func(of *T) ([]byte, error) {
		text.Reset()
		err := out.WriteToken(jsontext.BeginObject)
		for _, name := range names {
			if value := c[name](r, of); err == nil && value != (absent{}) {
				err = cmp.Or(out.WriteToken(jsontext.String(name)), writeValue(out, value))
			}
		}
		err = cmp.Or(err, out.WriteToken(jsontext.EndObject))
		return bytes.TrimSpace(text.Bytes()), err
	}
}

// writeValue encodes a field's value. The common types are written as tokens, which needs no reflection.
func writeValue(out *jsontext.Encoder, value any) error {
	switch v := value.(type) {
	case nil:
		return out.WriteToken(jsontext.Null)
	case bool:
		return out.WriteToken(jsontext.Bool(v))
	case int:
		return out.WriteToken(jsontext.Int(int64(v)))
	case int64:
		return out.WriteToken(jsontext.Int(v))
	case string:
		return out.WriteToken(jsontext.String(v))
	}
	return jsonv2.MarshalEncode(out, new(value))
}

// unlessStatsDisabled returns all columns, or only the named ones if the request has disable_stats=true.
func (c columns[T]) unlessStatsDisabled(r *request, names ...string) columns[T] {
	if !r.statsDisabled() {
		return c
	}
	basic := make(columns[T], len(names))
	for _, name := range names {
		basic[name] = c[name]
	}
	return basic
}

func (r *request) statsDisabled() bool { return isTrue(r.URL.Query(), "disable_stats") }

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

// listingOf lists objects that are already built. key is the field that names them.
func listingOf(all []object, key string) listing[object] {
	return listing[object]{all, columnsIn(all...), func(o *object) string { return fmt.Sprint((*o)[key]) }}
}

// columnsIn returns a column for each field that any of the objects has.
func columnsIn(all ...object) columns[object] {
	c := columns[object]{}
	for _, o := range all {
		for name := range o {
			if c[name] == nil {
				c[name] = func(_ *request, o *object) any {
					v, ok := (*o)[name]
					return orAbsent(v, ok)
				}
			}
		}
	}
	return c
}

const (
	// maxPageSize is the largest page.
	maxPageSize = 500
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
	return selectAs(r, l, l.columns, func(chosen []T) []T {
		if len(chosen) < len(l.all) {
			return slices.Clone(chosen) // frees the others
		}
		return chosen
	})
}

// selectAs filters, sorts and cuts a listing. complete makes the objects of the answer from those that remain, and may leave some out.
func selectAs[S, T any](r *request, l listing[S], shown columns[T], complete func([]S) []T) (list, error) {
	query := r.URL.Query()
	total := len(l.all)
	all, err := l.named(query.Get("name"), isTrue(query, "use_regex"))
	if err != nil {
		return nil, err
	}
	if by, reverse := query.Get("sort"), isTrue(query, "sort_reverse"); by != "" {
		l.sort(r, all, by, reverse)
	} else if reverse {
		slices.Reverse(all)
	}
	wanted, err := wantedColumns(query)
	if err != nil {
		return nil, err
	}
	result := listPage[T]{columns: shown, wanted: wanted}
	reserve := func() error {
		return r.memory.reserve(streamCost + int64(cap(result.all))*(int64(reflect.TypeFor[T]().Size())+entryCost))
	}
	if rows, ok := r.wantedRows(); ok {
		result.all = complete(all[:min(rows, len(all))])
		return groupRows[T]{result, rowsHead{total, len(all), len(result.all)}}, reserve()
	}
	if query.Has("page") {
		n, size, err := pageOf(query, len(all))
		if err != nil {
			return nil, err
		}
		result.page, all = pageObject(n, size, total, len(all)), all[(n-1)*size:min(n*size, len(all))]
	}
	if result.all = complete(all); result.page != nil {
		result.page["item_count"] = len(result.all)
	}
	return result, reserve()
}

// pageObject describes page n of the filtered objects.
func pageObject(n, size, total, filtered int) object {
	return object{
		"total_count": total, "filtered_count": filtered, "page": n, "page_size": size, "page_count": (filtered + size - 1) / size,
		"item_count": min(size, filtered-(n-1)*size),
	}
}

// wantedColumns reads the parameter columns. nil means all.
func wantedColumns(query url.Values) ([]string, error) {
	text := query.Get("columns")
	if text == "" {
		return nil, nil
	}
	wanted := strings.SplitN(text, ",", maxColumns+1)
	if len(wanted) > maxColumns {
		return nil, badRequest(fmt.Sprintf("columns has more than %d names", maxColumns))
	}
	return wanted, nil
}

// pageOf reads the number and size of the requested page. Its errors have RabbitMQ's kinds. An empty list has a first page.
func pageOf(query url.Values, items int) (n, size int, err error) {
	if n, err = strconv.Atoi(query.Get("page")); err != nil {
		return 0, 0, badRequest(fmt.Sprintf("page must be a number, not %.100q", query.Get("page")))
	}
	if size, err = strconv.Atoi(cmp.Or(query.Get("page_size"), "100")); err != nil {
		return 0, 0, badRequest(fmt.Sprintf("page_size must be a number, not %.100q", query.Get("page_size")))
	}
	if n < 1 || size < 1 || size > maxPageSize {
		return 0, 0, &failure{http.StatusBadRequest, "invalid_pagination_parameters", fmt.Sprintf("page must be at least 1, and page_size from 1 to %d", maxPageSize)}
	}
	if n > max(1, (items+size-1)/size) {
		return 0, 0, &failure{http.StatusBadRequest, "page_out_of_range", fmt.Sprintf("Page out of range, page: %d page size: %d, len: %d", n, size, items)}
	}
	return n, size, nil
}

// narrow applies the parameters of lists to an answer that was built whole: columns to an object, and all of them to a list.
func (r *request) narrow(answer any) (any, error) {
	query := r.URL.Query()
	switch answer := answer.(type) {
	case object:
		wanted, err := wantedColumns(query)
		if wanted == nil {
			return answer, err
		}
		return columnsIn(answer).object(r, &answer, wanted), nil
	case []object:
		if query.Has("columns") || query.Has("sort") {
			return listingOf(answer, "name"), nil
		}
	}
	return answer, nil
}

// write implements list.
func (l listPage[T]) write(w http.ResponseWriter, r *request) error {
	out, err := beginList(w, l.page)
	if err != nil {
		return err
	}
	if err := l.each(r, out.add); err != nil {
		return err
	}
	return out.end()
}

// each encodes one object at a time, and passes it to write, which must not keep the bytes.
func (l listPage[T]) each(r *request, write func(i int, one []byte) error) error {
	largest, encode := streamCost/2, l.columns.encoder(r, l.wanted)
	for i := range l.all {
		var one []byte
		err := r.memory.inTurn(func() (err error) {
			if one, err = encode(&l.all[i]); err == nil && len(one) > largest {
				err, largest = r.memory.reserve(int64(len(one)-largest)), len(one)
			}
			return err
		})
		if err == nil {
			err = write(i, one)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listWriter writes a JSON array, alone or as the items of a page.
type listWriter struct {
	out  *bufio.Writer // keeps its first error
	last string
}

func beginList(w http.ResponseWriter, page object) (listWriter, error) {
	w.Header().Set("Content-Type", "application/json")
	l := listWriter{bufio.NewWriterSize(w, 32<<10), "]"}
	if page != nil {
		head, err := json.Marshal(page)
		if err != nil {
			return l, err
		}
		_, _ = l.out.Write(head[:len(head)-1])
		_, _ = l.out.WriteString(`,"items":`)
		l.last = "]}"
	}
	return l, l.out.WriteByte('[')
}

func (l listWriter) add(i int, one []byte) error {
	if i > 0 {
		_ = l.out.WriteByte(',')
	}
	_, err := l.out.Write(one)
	return err
}

func (l listWriter) end() error {
	_, _ = l.out.WriteString(l.last)
	return l.out.Flush()
}

// named returns the objects whose name contains a text, or matches an expression.
func (l listing[T]) named(text string, isExpression bool) ([]T, error) {
	if text == "" {
		return l.all, nil
	}
	matches, err := nameFilter(text, isExpression)
	if err != nil {
		return nil, err
	}
	var found []T
	for i := range l.all {
		ok, err := matches(l.name(&l.all[i]))
		if c, is := any(&l.all[i]).(*monitor.Connection); is && !ok && err == nil && clientName(c) != "" {
			ok, err = matches(clientName(c))
		}
		if err != nil {
			return nil, err
		}
		if ok {
			found = append(found, l.all[i])
		}
	}
	return found, nil
}

// sort sorts by a field that is made once for each object. Samples are left to those that are shown: there may be 100,000 others.
func (l listing[T]) sort(r *request, all []T, by string, reverse bool) {
	wanted := r.ranges
	r.ranges = nil
	defer func() { r.ranges = wanted }()
	keys, order := make([]any, len(all)), make([]int, len(all)) // an object may be large, and is moved only once
	for i := range all {
		keys[i], order[i] = sortKey(l.columns.at(r, &all[i], by)), i
	}
	slices.SortFunc(order, func(a, b int) int {
		if reverse {
			return cmp.Or(compare(keys[b], keys[a]), a-b)
		}
		return cmp.Or(compare(keys[a], keys[b]), a-b)
	})
	before := slices.Clone(all)
	for i, from := range order {
		all[i] = before[from]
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
	if x, isText := a.(string); isText {
		if y, isText := b.(string); isText {
			return strings.Compare(x, y)
		}
	}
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
	case json.Number:
		n, err := v.Float64()
		return n, err == nil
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
