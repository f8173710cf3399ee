package e2e_test

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

const (
	billSchema = `{"type":"record","name":"Bill","fields":[{"name":"total","type":"long"}]}`
	bigBill    = "\xce\x49" // 4711; zkk= in base64
)

// startWithBills starts a broker with the schema of a bill. Its queue bills has a big bill, a small one, and one that is cut off. The queue
// wages, which the user clerk may not read, has another that is cut off.
func startWithBills(t *testing.T) (b *brokertest.Broker, c *brokertest.Client, schema, address string) {
	schema = filepath.Join(t.TempDir(), "bill.avsc")
	b = brokertest.Start(t, t.TempDir(), "--http", "127.0.0.1:0", "--schema", filepath.Dir(schema))
	c, address = b.Connect(t), b.Announced(t, "^management API")
	c.Must(os.WriteFile(schema, []byte(billSchema), 0o600))
	apitest.Do(t, http.MethodPut, "http://guest:guest@"+address+"/api/users/clerk", `{"password":"secret","tags":"management"}`)
	b.Operate(t, "permission", "set", "clerk", "", "", "^bills")
	c.ConfirmMode()
	for queue, all := range map[string][]string{"bills": {bigBill, "\x02", "\xff"}, "wages": {"\xff"}, "copies": nil} {
		c.Declare(queue, brokertest.QueueSpec{Durable: true})
		for _, body := range all {
			c.SendConfirmed("", queue, amqp.Publishing{DeliveryMode: 2, ContentType: "avro/binary", Body: []byte(body)})
		}
	}
	return b, c, schema, address
}

func TestCommandsDecodeBodiesAndCountFailures(t *testing.T) {
	t.Parallel()
	b, _, schema, address := startWithBills(t)
	const big, counted, warned = " --selector body.total>999", `"undecoded":{"bodies":1,`, "1 message could not be decoded"
	export := "log export --force -o " + filepath.Join(t.TempDir(), "archive")
	for _, source := range [][]string{
		{"--data", b.Dir, "--schema", schema},
		{"--url", "http://guest:guest@" + address, "--schema", schema},
		{"--url", "http://clerk:secret@" + address, "--decode-as", "auto"},
	} {
		for line, wanted := range map[string][]string{
			"log cat --queue bills":                             {`"total": 4711`, "does not match Bill"},
			"log cat --queue bills --json" + big:                {`"decoded_from":"avro","json":{"total":4711}`, counted, warned},
			"log cat --queue bills --json --decode=false" + big: {`"body_base64":"zkk="`},
			"log tail --queue bills -o raw --body 4711":         {`{"total":4711}`, warned},
			"log search --queue bills 4711":                     {`{"total":4711}`, warned},
			"log search --queue bills --json 4711" + big:        {`"found":1`, counted},
			"log stat --queue bills --json" + big:               {`"messages":1`, counted},
			"log explain" + big:                                 {"bills", "could not be decoded"},
			export + " --queue bills --json" + big:              {`"messages":1,"body_bytes":2`, counted},
			"replay --queue bills --dry-run --json" + big:       {`"messages":1`, counted},
			"queue browse bills":                                {"decoded from avro", `{"total":4711}`, "does not match Bill"},
			"queue messages bills --text 4711":                  {`{"total":4711}`, warned},
			"queue groups bills --json" + big:                   {`"matched":1`, counted},
			"queue download bills" + big:                        {`"payload":"zkk="`, "1 message downloaded"},
		} {
			got := brokertest.Run(t, append(strings.Fields(line), source...)...)
			if got.Code != 0 || slices.ContainsFunc(wanted, func(text string) bool { return !strings.Contains(got.Stdout+got.Stderr, text) }) {
				t.Errorf("%s %v: want %q, got %+v", line, source, wanted, got)
			}
		}
	}
	for _, args := range [][]string{{"log", "queue", "bills"}, {"log", "cat", "--where", `body contains "4711"`}} {
		if got := b.Operate(t, append(args, "--schema", schema)...); !strings.Contains(got, `"total": 4711`) {
			t.Errorf("%v: %s", args, got)
		}
	}
	if got := apitest.Do(t, http.MethodGet, "http://clerk:secret@"+address+"/api/search?decode-as=auto&selector=body.total=4711", nil).Text; !strings.Contains(got, counted) {
		t.Errorf("a user must count only the bodies of readable queues: %s", got)
	}
}

func TestDecodingIsOptInAndChangesNoMessage(t *testing.T) {
	t.Parallel()
	b, c, schema, address := startWithBills(t)
	admin := "guest:guest@" + address
	for _, line := range []string{"log cat --decode --json", "log search --selector body.total=4711", "queue browse bills --json"} {
		if got := brokertest.Run(t, append(strings.Fields(line), "--url", "http://"+admin)...); got.Code != 0 || strings.Contains(got.Stdout, "total") {
			t.Errorf("%s: %+v", line, got)
		}
	}
	for _, flag := range []string{"schema", "broker-schema", "schema-data", "decode-as"} {
		got := apitest.Do(t, http.MethodGet, "http://"+admin+"/api/log/cat?"+url.Values{flag: {schema}}.Encode(), nil).Text
		if !strings.Contains(got, "bad_request") {
			t.Errorf("the parameter %s took a path: %s", flag, got)
		}
	}
	lines := filepath.Join(t.TempDir(), "lines.jsonl")
	big := []string{"--schema", schema, "--selector", "body.total > 999"}
	importLines := func(decode string) brokertest.Result {
		c.Must(os.WriteFile(lines, []byte(b.Operate(t, append([]string{"log", "cat", "--json", "--queue", "bills", decode}, big...)...)), 0o600))
		return brokertest.Run(t, "log", "import", lines, "--to-queue", "copies", "--url", "http://"+admin)
	}
	if got := importLines("--decode=true"); got.Code == 0 {
		t.Errorf("decoded lines were imported: %+v", got)
	}
	if got := importLines("--decode=false"); got.Code != 0 {
		t.Errorf("stored lines were refused: %+v", got)
	}
	b.Operate(t, append([]string{"replay", "--queue", "bills", "--to-queue", "copies"}, big...)...)
	apitest.Do(t, http.MethodPost, "http://"+admin+"/api/replay/%2F", `{"to_queue":"copies","select":{"queue":"bills","body":"4711","decode-as":"auto"}}`)
	b.Operate(t, append([]string{"queue", "retry", "bills", "--to", "copies", "--yes"}, big...)...)
	c.WantBodies("copies", bigBill, bigBill, bigBill, bigBill)
}
