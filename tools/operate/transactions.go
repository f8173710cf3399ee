package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
)

var (
	transactionKinds  = []string{"message", "xa"}
	transactionStates = []string{"prepared", "unanswered", "committed", "rolled-back"}
)

func transactionCommands() []*cobra.Command {
	return []*cobra.Command{transactionList(), transactionShow(), transactionCommit(), transactionRollback()}
}

var transactionTable = []column{
	number("RECORD", "record"), text("VHOST", "vhost"), text("ID", "id"), text("KIND", "kind"), text("USER", "user"), text("STATE", "state"),
	wide(text("PREPARED AT", "prepared_at")), number("MESSAGES", "messages"), optional(number("ACKS", "acks")), wide(optional(number("CHECKS", "checks"))),
}

// transactionPage is one answer of the API's list. Next is 0 on the last page.
type transactionPage struct {
	Items []object
	Total int
	Next  uint64
}

// transactions fetches a page. An empty vhost means all.
func (a *api) transactions(ctx context.Context, vhost string, query url.Values) (page transactionPage, err error) {
	at := path("transactions")
	if vhost != "" {
		at = path("transactions", vhost)
	}
	err = a.do(ctx, http.MethodGet, at+"?"+query.Encode(), nil, &page)
	return page, err
}

func transactionList() *cobra.Command {
	c := &cobra.Command{
		Use: "ls", Short: "list prepared transactions",
		Long: "List the transactional messages and XA branches that wait for a commit or rollback, oldest first. The state is unanswered\n" +
			"if the producer has answered none of the check-backs. An XA branch that an operator has decided is listed until its\n" +
			"transaction manager forgets it.",
		Example: "\n  millrace transaction ls\n  millrace transaction ls --state unanswered --json",
	}
	f := c.Flags()
	vhost, asJSON := f.StringP("vhost", "p", "", "list only this virtual `host`"), jsonFlag(c)
	f.String("user", "", "list only the transactions of this `user`")
	f.String("kind", "", "list only this `kind`: message or xa")
	f.String("state", "", "list only this `state`: prepared, unanswered, committed or rolled-back")
	limit := f.IntP("limit", "n", 100, "maximum number of rows; 0 lists all")
	command.Choices(c, "kind", transactionKinds...)
	command.Choices(c, "state", transactionStates...)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *api, _ []string) error {
		query, err := transactionFilters(c)
		if err != nil {
			return err
		}
		if *limit < 0 {
			return command.Usagef("--limit must not be negative")
		}
		var all []object
		more, err := a.eachTransaction(ctx, *vhost, query, *limit, func(page []object) error {
			if *asJSON {
				return print(c.OutOrStdout(), true, page)
			}
			all = append(all, page...)
			return nil
		})
		switch {
		case err != nil || *asJSON:
		case len(all) == 0:
			note(c, "No transactions found.")
		default:
			err = print(c.OutOrStdout(), false, all, columnsFor(all, transactionTable)...)
		}
		if more {
			note(c, "There are more; --limit 0 lists all.")
		}
		return err
	})
}

// transactionFilters converts the filter flags that were given to a query. An empty value is passed on or refused, so that an unset shell
// variable does not widen the selection.
func transactionFilters(c *cobra.Command) (url.Values, error) {
	query := url.Values{}
	for _, filter := range []struct {
		flag    string
		choices []string
	}{{"user", nil}, {"kind", transactionKinds}, {"state", transactionStates}} {
		if !c.Flags().Changed(filter.flag) {
			continue
		}
		value := c.Flag(filter.flag).Value.String()
		if filter.choices != nil && !slices.Contains(filter.choices, value) {
			return nil, command.Usagef("unknown --%s %q; choose from %s", filter.flag, value, strings.Join(filter.choices, ", "))
		}
		query.Set(filter.flag, value)
	}
	return query, nil
}

// maxTransactionPage is the largest page of transactions that the API returns.
const maxTransactionPage = 10_000

// eachTransaction passes the selected transactions to use, page by page. It reports whether the limit has left any out; 0 is no limit.
func (a *api) eachTransaction(ctx context.Context, vhost string, query url.Values, limit int, use func([]object) error) (more bool, err error) {
	for listed := 0; limit == 0 || listed < limit; {
		wanted := maxTransactionPage
		if limit > 0 {
			wanted = min(wanted, limit-listed)
		}
		query.Set("count", strconv.Itoa(wanted))
		page, err := a.transactions(ctx, vhost, query)
		if err != nil {
			return false, err
		}
		if err := use(page.Items); err != nil || page.Next == 0 {
			return false, err
		}
		listed += len(page.Items)
		query.Set("after", fmt.Sprint(page.Next))
	}
	return true, nil
}
