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

// list holds the flags that all list commands share.
type list struct {
	vhost, filter, sort string
	reverse, asJSON     bool
	limit               int
	decoding            *bodies.Options // nil unless the list has payloads
}

func listFlags(c *cobra.Command) *list {
	l := &list{}
	f := c.Flags()
	f.StringVarP(&l.vhost, "vhost", "p", "", "list only this virtual `host`")
	f.StringVar(&l.filter, "filter", "", "list only names that contain this `text`")
	f.StringVar(&l.sort, "sort", "", "sort by this JSON `field`, in descending order")
	f.BoolVar(&l.reverse, "reverse", false, "sort in ascending order")
	f.IntVarP(&l.limit, "limit", "n", 0, "maximum number of rows; 0 lists all")
	f.BoolVar(&l.asJSON, "json", false, "print JSON, one object per line")
	return l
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
	l := listFlags(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		l.decoding = bodies.OptionsOf(c.Flags())
		all, err := fetch(ctx, a, *l)
		if err != nil {
			return err
		}
		return printList(c.OutOrStdout(), l.asJSON, firstRows(all, l.limit), columns)
	})
}

func limitFlag(c *cobra.Command) *int {
	return c.Flags().IntP("limit", "n", 0, "maximum number of rows; 0 lists all")
}

// firstRows applies --limit to a list.
func firstRows(all []object, limit int) []object {
	if limit > 0 {
		return all[:min(limit, len(all))]
	}
	return all
}

// printList prints a list as JSON or as a table. The table omits unused optional columns, and VHOST if all rows have the same.
func printList[T any](out io.Writer, asJSON bool, all []object, columns []column[T]) error {
	if asJSON {
		return printJSON(out, all...)
	}
	rows := api.As[[]T](all)
	return printTable(out, rows, slices.DeleteFunc(withoutUnused(rows, columns), func(c column[T]) bool {
		return c.title == "VHOST" && !slices.ContainsFunc(rows, func(row T) bool { return c.of(row) != c.of(rows[0]) })
	})...)
}

// pages passes a list to use, page by page. It reports whether the limit has left any rows out; 0 is no limit.
type pages func(limit int, use func([]object) error) (more bool, err error)

// printPages prints JSON as each page arrives, or a table after the last one. plural names the rows.
func printPages[T any](c *cobra.Command, asJSON bool, limit int, plural string, columns []column[T], fetch pages) error {
	if limit < 0 {
		return command.Usagef("--limit must not be negative")
	}
	var all []object
	more, err := fetch(limit, func(page []object) error {
		if asJSON {
			return printJSON(c.OutOrStdout(), page...)
		}
		all = append(all, page...)
		return nil
	})
	switch {
	case err != nil || asJSON:
	case len(all) == 0:
		note(c, "No %s found.", plural)
	default:
		err = printList(c.OutOrStdout(), false, all, columns)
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
