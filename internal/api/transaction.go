package api

// MaxTransactions is the largest page of transactions.
const MaxTransactions = 10_000

// Transaction is a prepared transaction: a transactional message or an XA branch.
type Transaction struct {
	VHost      string   `json:"vhost"`
	Record     uint64   `json:"record"`
	ID         string   `json:"id"`
	Kind       string   `json:"kind"`
	User       string   `json:"user"`
	State      string   `json:"state"`
	PreparedAt string   `json:"prepared_at"`
	Messages   int      `json:"messages"`
	Acks       int      `json:"acks"`
	Bytes      int64    `json:"bytes"`
	Queues     []string `json:"queues,omitempty"`
	CheckQueue string   `json:"check_queue,omitempty"`
	Checks     int      `json:"checks"`
	NextCheck  string   `json:"next_check_at,omitempty"`
	DecidedAt  string   `json:"decided_at,omitempty"`
	DecidedBy  string   `json:"decided_by,omitempty"`
}

// TransactionList is a page of GET /api/transactions.
type TransactionList struct {
	Items []Transaction `json:"items"`
	Total int           `json:"total"`
	Next  uint64        `json:"next,omitzero"` // the parameter after for the next page; 0 on the last one
}

// Add adds another group's total, and as many of its items as fit into a page of the given size. It returns those items.
func (l *TransactionList) Add(o *TransactionList, size int) []Transaction {
	taken := o.Items[:min(len(o.Items), size-len(l.Items))]
	l.Items, l.Total = append(l.Items, taken...), l.Total+o.Total
	return taken
}

// UncheckedRelease is the answer to POST /api/transactions/{vhost}/unchecked/release.
type UncheckedRelease struct {
	Messages int `json:"messages"`
}
