package operate

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/terminal"
)

func topCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "top", Short: "show queues and connections live",
		Long: "Show queues and connections live. Press g to sort by growth, d by depth, a by unacked messages and n by name.\n" +
			"/ filters by name, Tab switches between queues and connections, Enter opens a queue, Esc goes back, and q quits.",
	}
	every := c.Flags().Duration("every", 2*time.Second, "refresh interval")
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, _ []string) error {
		if !terminal.Of(c.OutOrStdout()).IsTerminal() {
			return command.Usagef("top needs a terminal; in scripts, use 'millrace queue ls'")
		}
		if *every < 100*time.Millisecond {
			return command.Usagef("--every must be at least 100ms, not %v", *every)
		}
		a.live = true
		_, err := tea.NewProgram(&top{ctx: ctx, client: a, every: *every, order: "growth"}, tea.WithContext(ctx), tea.WithOutput(c.OutOrStdout())).Run()
		return err
	})
}

// top is the state of the screen. Bubble Tea's loop owns it.
type top struct {
	ctx    context.Context
	client *client
	every  time.Duration

	width, height int
	connections   bool // shown in place of queues
	order         string
	filter        string
	typing        bool // the filter
	selected      int
	opened        string // the text of one queue; empty shows the list
	openedQueue   object

	overview object
	rows     []object
	failed   error
}

// snapshot is the result of a refresh.
type snapshot struct {
	connections bool // rows are connections
	overview    object
	rows        []object
	queue       object
	past        *chart // of queue
	failed      error
}

type tick struct{}

// Init implements [tea.Model].
func (t *top) Init() tea.Cmd { return t.refresh() }

// maxRows is the number of rows to fetch, which is more than a screen shows.
const maxRows = 200

// orders are the fields that the broker sorts by.
var orders = map[string]string{"growth": "messages_details.rate", "depth": "messages", "unacked": "messages_unacknowledged", "name": "name"}

// refresh queries the broker. Bubble Tea runs the result in its own goroutine.
func (t *top) refresh() tea.Cmd {
	connections, filter, order, opened := t.connections, t.filter, t.order, t.openedQueue
	return func() tea.Msg {
		l := snapshot{connections: connections}
		if l.failed = t.client.do(t.ctx, http.MethodGet, path("overview"), nil, &l.overview); l.failed != nil {
			return l
		}
		if opened != nil {
			l.failed = t.client.do(t.ctx, http.MethodGet, path("queues", opened.text("vhost"), opened.text("name")), nil, &l.queue)
			if l.failed == nil {
				l.past, l.failed = t.client.chartOf(t.ctx, opened.text("vhost"), opened.text("name"), historyRanges[0])
			}
			return l
		}
		rows := list{filter: filter, view: view{limit: maxRows, sort: orders[order], reverse: order == "name"}}
		if connections {
			rows.sort, rows.reverse = "send_oct_details.rate", false
			l.rows, l.failed = listConnections(t.ctx, t.client, rows)
		} else {
			l.rows, l.failed = rows.get(t.ctx, t.client, "queues")
		}
		return l
	}
}

// Update implements [tea.Model].
func (t *top) Update(m tea.Msg) (tea.Model, tea.Cmd) {
	switch m := m.(type) {
	case tea.WindowSizeMsg:
		t.width, t.height = m.Width, m.Height
	case tick:
		return t, t.refresh()
	case snapshot:
		if m.connections != t.connections { // the user has switched lists meanwhile
			return t, t.refresh()
		}
		t.failed = m.failed
		if m.failed == nil {
			t.overview = m.overview
			if m.queue != nil {
				t.opened = describe(m.queue, m.past)
			} else {
				t.rows = m.rows
			}
		}
		t.selected = max(0, min(t.selected, len(t.rows)-1))
		return t, tea.Tick(t.every, func(time.Time) tea.Msg { return tick{} })
	case tea.KeyPressMsg:
		return t.key(m)
	}
	return t, nil
}

func (t *top) key(m tea.KeyPressMsg) (tea.Model, tea.Cmd) {
	name := m.String()
	if name == "ctrl+c" {
		return t, tea.Quit
	}
	if t.typing {
		switch name {
		case "enter", "esc":
			t.typing = false
		case "backspace":
			if runes := []rune(t.filter); len(runes) > 0 {
				t.filter = string(runes[:len(runes)-1])
			}
		default:
			t.filter += m.Key().Text
		}
		return t, nil // the next refresh applies the filter
	}
	switch name {
	case "q":
		return t, tea.Quit
	case "esc", "left":
		t.opened, t.openedQueue = "", nil
	case "enter", "right":
		if !t.connections && t.selected < len(t.rows) {
			t.openedQueue = t.rows[t.selected]
			t.opened = describe(t.openedQueue, nil)
		}
	case "up", "k":
		t.selected = max(0, t.selected-1)
	case "down", "j":
		t.selected = max(0, min(t.selected+1, len(t.rows)-1))
	case "/":
		t.typing, t.filter = true, ""
	case "tab":
		t.connections, t.rows, t.selected = !t.connections, nil, 0
	case "g":
		t.sort("growth")
	case "d":
		t.sort("depth")
	case "a":
		t.sort("unacked")
	case "n":
		t.sort("name")
	}
	return t, nil
}

// sort reorders the current rows. From the next refresh on, the broker sorts them.
func (t *top) sort(order string) {
	t.order = order
	slices.SortStableFunc(t.rows, func(a, b object) int {
		if order == "name" {
			return cmp.Compare(a.text("name"), b.text("name"))
		}
		return cmp.Compare(b.number(orders[order]), a.number(orders[order]))
	})
}

// View implements [tea.Model].
func (t *top) View() tea.View {
	v := tea.NewView(t.screen())
	v.AltScreen = true
	return v
}

var connectionTable = []column[object]{
	text("CONNECTION", "name"), text("VHOST", "vhost"), text("USER", "user"), connectionState, number("CHANNELS", "channels"),
	rate("B/S IN", "recv_oct_details.rate"), rate("B/S OUT", "send_oct_details.rate"), wide(connectionClient),
}

// screen is the text of the whole screen.
func (t *top) screen() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; %s/s in, %s/s out\n", depthText(t.overview), t.overview.rate("message_stats.publish"), t.overview.rate("message_stats.deliver_get"))
	switch {
	case t.failed != nil:
		b.WriteString(terminal.Safe(t.failed.Error()) + "\n")
	case t.typing:
		b.WriteString("filter: " + terminal.Safe(t.filter) + "▏\n")
	case t.filter != "":
		b.WriteString("filter: " + terminal.Safe(t.filter) + "\n")
	default:
		b.WriteString(clusterSummary(t.overview) + "\n")
	}
	if t.opened != "" {
		b.WriteString(t.opened + "\nEsc back, q quit\n")
		return cut(b.String(), t.width, t.height)
	}
	columns := withoutUnused(t.rows, queueTable)
	if t.connections {
		columns = connectionTable
	}
	room := max(1, t.height-4)
	first := max(0, t.selected-room+1)
	shown := t.rows[min(first, len(t.rows)):min(first+room, len(t.rows))]
	for i, line := range strings.Split(strings.TrimSuffix(tabulate(shown, columns, t.width), "\n"), "\n") {
		if i == t.selected-first+1 && len(shown) > 0 {
			line = "\x1b[7m" + line + "\x1b[0m"
		}
		b.WriteString(line + "\n")
	}
	b.WriteString("g growth, d depth, a unacked, n name; / filter, Tab connections, Enter open, q quit")
	return cut(b.String(), 0, t.height)
}

// cut wraps text and drops the lines below the screen.
func cut(text string, width, height int) string {
	lines := strings.Split(terminal.Fold(text, width), "\n")
	return strings.Join(lines[:min(len(lines), max(height, 1))], "\n")
}
