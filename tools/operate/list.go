package operate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/tools/command"
)

// list is a request for one of the API's lists.
type list struct {
	view          // here sort is a JSON field
	vhost, filter string
	decoding      *bodies.Options // nil unless the list has payloads
}

// maxPageSize is the largest page that the API returns.
const maxPageSize = 500

// get fetches a list. The result may be longer than the limit.
func (l list) get(ctx context.Context, a *client, kind string) ([]object, error) {
	at := pathIn(kind, l.vhost)
	query := url.Values{}
	if err := askToDecode(l.decoding, query.Set); err != nil {
		return nil, err
	}
	if l.filter != "" {
		query.Set("name", l.filter)
	}
	if l.sort != "" {
		query.Set("sort", l.sort)
		query.Set("sort_reverse", fmt.Sprint(!l.reverse))
	}
	if l.limit > 0 && l.limit <= maxPageSize {
		query.Set("page", "1")
		query.Set("page_size", fmt.Sprint(l.limit))
		var page struct{ Items []object }
		err := a.do(ctx, http.MethodGet, at+"?"+query.Encode(), nil, &page)
		return page.Items, err
	}
	var all []object
	err := a.do(ctx, http.MethodGet, at+"?"+query.Encode(), nil, &all)
	return all, err
}

// lister returns a command that prints one of the API's lists.
func lister[T any](use, short, kind string, columns ...column[T]) *cobra.Command {
	return listerOf(use, short, func(ctx context.Context, a *client, l list) ([]object, error) { return l.get(ctx, a, kind) }, columns...)
}

// listerOf returns a command that prints the result of fetch.
func listerOf[T any](use, short string, fetch func(context.Context, *client, list) ([]object, error), columns ...column[T]) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short}
	var l list
	c.Flags().StringVarP(&l.vhost, "vhost", "p", "", "list only this virtual `host`")
	c.Flags().StringVar(&l.filter, "filter", "", "list only names that contain this `text`")
	viewFlags(c, &l.view, 0, columns)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		l.decoding = bodies.OptionsOf(c.Flags())
		request, by := l, sortColumn(l.sort, columns)
		if request.sort = by.field; l.sort != "" && by.field == "" { // the broker cannot sort by a computed column
			request.limit = 0
		}
		all, err := fetch(ctx, a, request)
		if err == nil && request.sort != "" && request.limit > 0 && !fieldsOf(all, columns)[request.sort] { // later rows may have the field
			request.limit = 0
			all, err = fetch(ctx, a, request)
		}
		if err != nil {
			return err
		}
		return printList(c.OutOrStdout(), l.view, all, columns)
	})
}

// printList sorts and limits a list, and prints it as JSON or as a table. The table omits unused optional columns, and VHOST if all rows
// have the same, unless that column is optional.
func printList[T any](out io.Writer, v view, all []object, columns []column[T]) error {
	all, err := arrange(v, all, columns)
	if err != nil {
		return err
	}
	if v.asJSON {
		return printJSON(out, all...)
	}
	rows := api.As[[]T](all)
	return printTable(out, rows, slices.DeleteFunc(withoutUnused(rows, columns), func(c column[T]) bool {
		return c.title == "VHOST" && !c.optional && !slices.ContainsFunc(rows, func(row T) bool { return c.of(row) != c.of(rows[0]) })
	})...)
}

// pages passes a list to use, page by page. It reports whether the limit has left any rows out; 0 is no limit.
type pages func(limit int, use func([]object) error) (more bool, err error)

// printPages prints unsorted JSON as each page arrives, and anything else after the last page. plural names the rows.
func printPages[T any](c *cobra.Command, v view, plural string, columns []column[T], fetch pages) error {
	if v.limit < 0 {
		return command.Usagef("--limit must not be negative")
	}
	wanted := v.limit
	if v.sort != "" {
		wanted = 0 // the first rows may be on any page
	}
	var all []object
	more, err := fetch(wanted, func(page []object) error {
		if v.asJSON && v.sort == "" {
			return printJSON(c.OutOrStdout(), page...)
		}
		all = append(all, page...)
		return nil
	})
	switch {
	case err != nil:
	case len(all) > 0:
		err = printList(c.OutOrStdout(), v, all, columns)
		more = more || err == nil && v.limit > 0 && len(all) > v.limit
	case !v.asJSON:
		note(c, "No %s found.", plural)
	}
	if more {
		note(c, "There are more; --limit 0 lists all.")
	}
	return err
}

// withoutUnused returns a copy of columns without the optional ones that are empty or 0 in all rows.
func withoutUnused[T any](all []T, columns []column[T]) []column[T] {
	return slices.DeleteFunc(slices.Clone(columns), func(c column[T]) bool {
		return c.optional && !slices.ContainsFunc(all, func(row T) bool { return c.of(row) != "" && c.of(row) != "0" })
	})
}
