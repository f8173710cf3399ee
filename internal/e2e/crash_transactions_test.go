package e2e_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

const (
	transactionsPage = "../../docs/transactions.md"
	shopExample      = "../../docs/examples/transactions/shop.py"
	debianPython     = "/usr/bin/python3" // it can import Debian's pika
)

func TestTheManualShowsTheWholeShopExample(t *testing.T) {
	program, err := os.ReadFile(shopExample)
	check(t, err)
	if exampleIn(t, transactionsPage, "python") != string(program) {
		t.Errorf("the example in %s differs from %s", transactionsPage, shopExample)
	}
}

// Two services share a database, and check-backs come early, so that one service asks about an order that the other is still storing.
func TestShopExampleAnnouncesExactlyItsRowsDespiteKills(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	if exec.Command(debianPython, "-c", "import pika").Run() != nil {
		t.Skip("python3-pika is not installed")
	}
	data, database := t.TempDir(), filepath.Join(t.TempDir(), "shop.db")
	flags := []string{"--listen", fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)), "--transaction-check-after", "5ms", "--transaction-checks", "20"}
	b := brokertest.Start(t, data, flags...)
	c := b.Connect(t)
	c.Declare("orders", brokertest.QueueSpec{Durable: true})

	const endless = 1 << 30
	services := [2]func(){startShop(t, b.URL, database, endless), startShop(t, b.URL, database, endless)}
	kills := testsize.Pick(6, 15, 500)
	for round := range kills {
		goal := c.Ready("orders") + 1 + rand.N(20)
		brokertest.Eventually(t, "more orders", func() bool { return c.Ready("orders") >= goal })
		if round%3 == 2 {
			b.Kill()
			b = brokertest.Start(t, data, flags...)
			c = b.Connect(t)
		} else {
			i := rand.N(len(services))
			services[i]()
			services[i] = startShop(t, b.URL, database, endless)
		}
	}
	for _, kill := range services {
		kill()
	}
	b.Kill() // so that no publish of theirs is still on its way
	b = brokertest.Start(t, data, flags...)
	c = b.Connect(t)

	kill := startShop(t, b.URL, database, 0) // it only answers check-backs
	brokertest.Eventually(t, "a decision about every transaction", func() bool { return openTransactions(t, b) == 0 })
	kill()

	rows := queryShop(t, database, "SELECT id FROM orders ORDER BY id")
	var announced []string
	consumer := c.NewConsumer("orders", brokertest.ConsumerSpec{NoAck: true})
	for range len(rows) {
		announced = append(announced, consumer.Next().MessageId)
	}
	consumer.WantNothing()
	slices.Sort(announced)
	if !slices.Equal(announced, rows) {
		t.Errorf("the messages are not those of the rows\nmessages: %v\nrows: %v", announced, rows)
	}
	t.Logf("%d kills, %d orders, %d rollbacks", kills, len(rows), len(queryShop(t, database, "SELECT id FROM outcomes WHERE outcome = 'rollback'")))
}

// startShop runs the example, and returns a function that kills it. The test fails if the example has ended by itself.
func startShop(t *testing.T, url, database string, orders int) (kill func()) {
	t.Helper()
	var said brokertest.LockedBuffer
	service := exec.Command(debianPython, shopExample, url+"%2F", database, fmt.Sprint(orders))
	service.Stderr, service.SysProcAttr = &said, platform.EndWithParent(&syscall.SysProcAttr{}, syscall.SIGKILL)
	check(t, service.Start())
	kill = sync.OnceFunc(func() {
		_ = service.Process.Kill()
		if _ = service.Wait(); service.ProcessState.Exited() || strings.Contains(said.String(), "PRECONDITION_FAILED - transaction") {
			t.Errorf("the service has failed:\n%s", &said)
		}
	})
	t.Cleanup(kill)
	return kill
}

func queryShop(t *testing.T, database, query string) []string {
	t.Helper()
	const program = "import sqlite3, sys\nfor (id,) in sqlite3.connect(sys.argv[1]).execute(sys.argv[2]): print(id)"
	out, err := exec.Command(debianPython, "-c", program, database, query).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", query, err, out)
	}
	return strings.Fields(string(out))
}

func openTransactions(t *testing.T, b *brokertest.Broker) int {
	t.Helper()
	return strings.Count(b.Operate(t, "transaction", "ls", "--json"), `"record"`)
}
