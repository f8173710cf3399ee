package operate

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
)

// view holds the flags that say how a list is printed.
type view struct {
	sort            string
	reverse, asJSON bool
	limit           int
}

// viewFlags declares them. limit is the default of --limit.
func viewFlags[T any](c *cobra.Command, v *view, limit int, columns []column[T]) {
	sortFlags(c, v, columns)
	c.Flags().IntVarP(&v.limit, "limit", "n", limit, "maximum number of rows; 0 lists all")
	c.Flags().BoolVar(&v.asJSON, "json", false, "print JSON, one object per line")
}

func sortFlags[T any](c *cobra.Command, v *view, columns []column[T]) {
	c.Flags().StringVar(&v.sort, "sort", "", "sort by this `column` or JSON field, in descending order")
	c.Flags().BoolVar(&v.reverse, "reverse", false, "sort in ascending order")
	command.Choices(c, "sort", sortNames(columns)...)
}

// sortNames spells the titles of columns so that a shell needs no quotes.
func sortNames[T any](columns []column[T]) (names []string) {
	for _, c := range columns {
		names = append(names, strings.ReplaceAll(strings.ToLower(c.title), " ", "-"))
	}
	return names
}

// sortColumn returns the column with a title, ignoring case and punctuation. Any other name is a JSON field, for which it returns a column
// without a title.
func sortColumn[T any](name string, columns []column[T]) column[T] {
	letters := func(text string) string {
		return strings.Join(strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) }), "")
	}
	for _, c := range columns {
		if letters(c.title) == letters(name) {
			return c
		}
	}
	return column[T]{field: name}
}

// sortKey is a row's place in an order: missing values come first, then numbers, then texts.
type sortKey struct {
	rank   int
	number float64
	text   string
}

func (c column[T]) sortKey(row object) sortKey {
	value := row.at(c.field)
	if c.field == "" {
		cell := c.of(api.As[T](row))
		value = cell
		if n, err := strconv.ParseFloat(cell, 64); err == nil && c.right {
			value = n
		}
	}
	if n, ok := value.(float64); ok {
		return sortKey{rank: 1, number: n}
	}
	if text := textOf(value); text != "" {
		return sortKey{rank: 2, text: text}
	}
	return sortKey{}
}

// arrange applies --sort, --reverse and --limit to rows.
func arrange[T any](v view, rows []object, columns []column[T]) ([]object, error) {
	if v.sort == "" {
		return firstRows(rows, v.limit), nil
	}
	by := sortColumn(v.sort, columns)
	if fields := fieldsOf(rows, columns); by.title == "" && len(rows) > 0 && !fields[v.sort] {
		titles := sortNames(columns)
		maps.DeleteFunc(fields, func(field string, _ bool) bool { return slices.Contains(titles, field) })
		hint := command.Suggestion(v.sort, slices.AppendSeq(slices.Clone(titles), maps.Keys(fields)))
		return nil, command.Usagef("unknown --sort %q%s", v.sort, cmp.Or(hint, "; choose a field of --json, or from "+strings.Join(titles, ", ")))
	}
	type keyed struct {
		sortKey
		row object
	}
	all := make([]keyed, len(rows))
	for i, row := range rows {
		all[i] = keyed{by.sortKey(row), row}
	}
	slices.SortStableFunc(all, func(a, b keyed) int {
		if !v.reverse {
			a, b = b, a
		}
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.number, b.number), cmp.Compare(a.text, b.text))
	})
	for i := range all {
		rows[i] = all[i].row
	}
	return firstRows(rows, v.limit), nil
}

// fieldsOf returns the dotted paths that any row has, and those that the columns or the type T declare.
func fieldsOf[T any](rows []object, columns []column[T]) map[string]bool {
	fields := make(map[string]bool)
	var add func(prefix string, o map[string]any)
	add = func(prefix string, o map[string]any) {
		for name, value := range o {
			fields[prefix+name] = true
			if inner, ok := value.(map[string]any); ok {
				add(prefix+name+".", inner)
			}
		}
	}
	for _, row := range rows {
		add("", row)
	}
	for _, c := range columns {
		fields[c.field] = true
	}
	if t := reflect.TypeFor[T](); t.Kind() == reflect.Struct {
		for _, f := range reflect.VisibleFields(t) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			fields[name] = true
		}
	}
	return fields
}

// firstRows applies --limit to a list.
func firstRows(all []object, limit int) []object {
	if limit > 0 {
		return all[:min(limit, len(all))]
	}
	return all
}
