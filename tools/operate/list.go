package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

// list holds the flags that all list commands share.
type list struct {
	vhost, filter, sort string
	reverse, asJSON     bool
	limit               int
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
func (l list) get(ctx context.Context, a *api, kind string) ([]object, error) {
	at := path(kind)
	if l.vhost != "" {
		at = path(kind, l.vhost)
		if kind == "connections" || kind == "permissions" || kind == "topic-permissions" {
			at = path("vhosts", l.vhost, kind)
		}
	}
	query := url.Values{}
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
func lister(use, short, kind string, columns ...column) *cobra.Command {
	return listerOf(use, short, func(ctx context.Context, a *api, l list) ([]object, error) { return l.get(ctx, a, kind) }, columns...)
}

// listerOf returns a command that prints the result of fetch.
func listerOf(use, short string, fetch func(context.Context, *api, list) ([]object, error), columns ...column) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short}
	l := listFlags(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, _ []string) error {
		all, err := fetch(ctx, a, *l)
		if err != nil {
			return err
		}
		if l.limit > 0 {
			all = all[:min(l.limit, len(all))]
		}
		return print(c.OutOrStdout(), l.asJSON, all, columnsFor(all, columns)...)
	})
}

// columnsFor omits unused optional columns, and the VHOST column if all rows have the same value.
func columnsFor(all []object, columns []column) []column {
	oneVHost := !slices.ContainsFunc(all, func(o object) bool { return o.text("vhost") != all[0].text("vhost") })
	return slices.DeleteFunc(withoutUnused(all, columns), func(c column) bool { return oneVHost && c.title == "VHOST" })
}

// withoutUnused returns a copy of columns without the optional ones that are empty or 0 in all rows.
func withoutUnused(all []object, columns []column) []column {
	return slices.DeleteFunc(slices.Clone(columns), func(c column) bool {
		return c.optional && !slices.ContainsFunc(all, func(o object) bool { return c.of(o) != "" && c.of(o) != "0" })
	})
}
