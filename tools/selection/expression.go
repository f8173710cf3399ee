package selection

import (
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/vm"
	"golang.org/x/text/unicode/norm"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// fields are what an expression can ask of a record. What a record does not have is zero.
type fields struct {
	LSN   int       `expr:"lsn"`
	Time  time.Time `expr:"time"`
	Kind  string    `expr:"kind"`
	VHost string    `expr:"vhost"`

	Exchange     string   `expr:"exchange"`
	Key          string   `expr:"key"`
	Queues       []string `expr:"queues"`
	Size         int      `expr:"size"`
	Body         string   `expr:"body"`
	Transient    bool     `expr:"transient"`
	DeadLettered bool     `expr:"dead_lettered"`
	Reason       string   `expr:"reason"` // of a settlement

	ContentType     string         `expr:"content_type"`
	ContentEncoding string         `expr:"content_encoding"`
	Headers         map[string]any `expr:"headers"`
	DeliveryMode    int            `expr:"delivery_mode"`
	Priority        int            `expr:"priority"`
	CorrelationID   string         `expr:"correlation_id"`
	ReplyTo         string         `expr:"reply_to"`
	Expiration      string         `expr:"expiration"`
	MessageID       string         `expr:"message_id"`
	Timestamp       time.Time      `expr:"timestamp"`
	Type            string         `expr:"type"`
	UserID          string         `expr:"user_id"`
	AppID           string         `expr:"app_id"`
	ClusterID       string         `expr:"cluster_id"`

	Readings []string `expr:"$readings"` // of the body; it must be last
}

// readingsField is not for users: see [names.Visit].
const readingsField = "$readings"

// Fields lists the names that --where knows, in a sensible order, for a command's help.
func Fields() []string {
	kind := reflect.TypeFor[fields]()
	names := make([]string, kind.NumField()-1)
	for i := range names {
		names[i] = kind.Field(i).Tag.Get("expr")
	}
	return names
}

// expression is a compiled --where.
type expression struct {
	program *vm.Program
	machine vm.VM
	asks    map[string]bool // by name of a field
	sought  []byte
	loops   bool // it may take any time
	failed  uint64
	err     error // of the first that failed
}

// maxNodes bounds an expression, and what it may allocate for a record.
const maxNodes = 1000

func compileExpression(source string) (*expression, error) {
	asked := &names{seen: make(map[string]bool)}
	program, err := expr.Compile(source, expr.Env(fields{}), expr.AsBool(), expr.MaxNodes(maxNodes), expr.Patch(asked))
	if err != nil {
		return nil, fmt.Errorf("%w\nfields: %s", err, strings.Join(Fields(), ", "))
	}
	return &expression{program: program, asks: asked.seen, sought: asked.sought, loops: asked.loops}, nil
}

// names notes the fields that an expression asks for, so that no others are made ready.
type names struct {
	seen   map[string]bool
	sought []byte // the texts that it looks for in the body
	loops  bool   // it has something that is done for each element of a list
}

// Visit is called for each node of the expression. It makes body contains "x" and body matches "x" try each reading of the body.
func (n *names) Visit(node *ast.Node) {
	if test, ok := (*node).(*ast.BinaryNode); ok && (test.Operator == "contains" || test.Operator == "matches") && test.Left.String() == "body" {
		if text, literal := test.Right.(*ast.StringNode); literal {
			n.seen[readingsField], n.sought = true, append(n.sought, text.Value...)
			ast.Patch(node, &ast.BuiltinNode{Name: "any", Arguments: []ast.Node{
				&ast.IdentifierNode{Value: readingsField},
				&ast.PredicateNode{Node: &ast.BinaryNode{Operator: test.Operator, Left: &ast.PointerNode{}, Right: test.Right}},
			}})
		}
	}
	if _, ok := (*node).(*ast.PredicateNode); ok {
		n.loops = true
	}
	if identifier, ok := (*node).(*ast.IdentifierNode); ok {
		n.seen[identifier.Value] = true
		if identifier.Value == "$env" { // gives any of them
			for _, name := range Fields() {
				n.seen[name] = true
			}
		}
	}
}

func (e *expression) common(f *Filter, r segment.Record, kind string, when time.Time) fields {
	env := fields{LSN: int(r.LSN()), Time: when, Kind: kind}
	if e.asks["vhost"] {
		env.VHost, _ = f.names.VHostName(r.VHost())
	}
	return env
}

// other evaluates the expression for a record that is no message.
func (e *expression) other(f *Filter, r segment.Record, kind string, when time.Time) bool {
	env := e.common(f, r, kind, when)
	if s, err := r.Settle(); err == nil {
		env.Reason = s.Reason.String()
		env.Queues = f.queueNames([]segment.QueueID{s.Queue})
	} else if h, err := r.Horizon(); err == nil {
		env.Queues = f.queueNames([]segment.QueueID{h.Queue})
	}
	return e.holds(f, &env)
}

// message evaluates the expression for a publish.
func (e *expression) message(f *Filter, r segment.Record, kind string, p *segment.Publish, when time.Time, queues []segment.QueueID) bool {
	env := e.common(f, r, kind, when)
	exchange, key := amqp.Keys(p.Keys).Split()
	env.Exchange, env.Key, env.Size = string(exchange), string(key), len(p.Body)
	if e.asks["queues"] {
		env.Queues = f.queueNames(queues)
	}
	env.Transient = r.Flags()&segment.FlagTransient != 0
	env.DeadLettered = r.Flags()&segment.FlagDeadLettered != 0
	header, err := amqp.ParseHeader(p.Header)
	if e.asks["body"] {
		env.Body = string(f.text.Body().Data)
	}
	if e.asks[readingsField] {
		f.text.AnyText(e.sought, func(text []byte) bool {
			env.Readings = append(env.Readings, string(text))
			return false
		})
	}
	if err == nil {
		err = e.properties(&env, &header, r.Flags())
	}
	if err != nil {
		e.fault(err)
		return false
	}
	if f.source.Normalized {
		env.compose()
	}
	holds := e.holds(f, &env)
	if !e.asks["body"] || !f.text.Doubt() || !holds || f.text.IncludeUnread {
		return holds
	}
	env.Body, env.Readings = "", nil // if it also holds without a body, it may hold only because the text is missing
	return !e.holds(f, &env)
}

// compose gives the texts that identify a message Unicode's form NFC.
func (env *fields) compose() {
	for _, text := range []*string{&env.Key, &env.Body, &env.CorrelationID, &env.ReplyTo, &env.MessageID, &env.Type, &env.UserID, &env.AppID} {
		*text = norm.NFC.String(*text)
	}
	composeValue(env.Headers)
}

// composeValue changes maps and lists in place.
func composeValue(value any) any {
	switch v := value.(type) {
	case string:
		return norm.NFC.String(v)
	case map[string]any:
		for key := range v {
			v[key] = composeValue(v[key])
		}
	case []any:
		for i := range v {
			v[i] = composeValue(v[i])
		}
	}
	return value
}

func (e *expression) properties(env *fields, h *amqp.Header, flags segment.Flags) error {
	env.DeliveryMode, env.Priority = int(h.DeliveryMode), int(h.Priority)
	if e.asks["headers"] {
		table, _ := h.Headers()
		headers, err := table.Decode()
		if err != nil {
			return err
		}
		if flags&segment.FlagAMQP1 != 0 {
			sections.Replace(headers, h)
		}
		env.Headers = plain(headers)
	}
	if e.asks["timestamp"] {
		if t, ok := h.Timestamp(); ok {
			env.Timestamp = t.Time()
		}
	}
	for _, text := range [...]struct {
		property amqp.Property
		value    *string
	}{
		{amqp.PropertyContentType, &env.ContentType},
		{amqp.PropertyContentEncoding, &env.ContentEncoding},
		{amqp.PropertyCorrelationID, &env.CorrelationID},
		{amqp.PropertyReplyTo, &env.ReplyTo},
		{amqp.PropertyExpiration, &env.Expiration},
		{amqp.PropertyMessageID, &env.MessageID},
		{amqp.PropertyType, &env.Type},
		{amqp.PropertyUserID, &env.UserID},
		{amqp.PropertyAppID, &env.AppID},
		{amqp.PropertyClusterID, &env.ClusterID},
	} {
		if h.Has(text.property) {
			*text.value = string(h.Shortstr(text.property))
		}
	}
	return nil
}

// plain gives headers the types that expressions compare: int, float64, string, bool, time.Time, maps and lists.
func plain(t amqp.Table) map[string]any {
	out := make(map[string]any, len(t))
	for key, value := range t {
		out[key] = plainValue(value)
	}
	return out
}

func plainValue(value any) any {
	if n, ok := amqp.Int(value); ok {
		return int(n)
	}
	switch v := value.(type) {
	case float32:
		return float64(v)
	case []byte:
		return string(v)
	case amqp.Timestamp:
		return v.Time()
	case amqp.Decimal:
		n := float64(v.Value)
		for range v.Scale {
			n /= 10
		}
		return n
	case amqp.Table:
		return plain(v)
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = plainValue(v[i])
		}
		return out
	}
	return value
}

func (e *expression) holds(f *Filter, env *fields) bool {
	type outcome struct {
		result any
		err    error
	}
	run := func() (o outcome) {
		o.result, o.err = e.machine.Run(e.program, *env)
		return o
	}
	var o outcome
	if e.loops || len(env.Body) > quick {
		o = limited(f, "--where", segment.LSN(env.LSN), run)
	} else {
		o = run()
	}
	if o.err != nil {
		e.fault(o.err)
		return false
	}
	holds, _ := o.result.(bool)
	return holds
}

func (e *expression) fault(err error) {
	if e.failed++; e.err == nil {
		e.err = err
	}
}

func (f *Filter) queueNames(ids []segment.QueueID) []string {
	names := make([]string, 0, len(ids))
	for _, id := range ids {
		if name, ok := f.names.QueueName(id); ok {
			names = append(names, name)
		}
	}
	return names
}
