package httpauth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Service asks about users. Safe for concurrent use. It implements [access.Backend].
type Service struct {
	until  context.Context // questions end with it
	cfg    Config
	post   bool
	client *http.Client
	logger *slog.Logger
	salt   [16]byte
	memory memory
	now    func() time.Time
}

const (
	// maxAnswer is the largest answer that is read. The longest that makes sense is a list of tags.
	maxAnswer = 16 << 10
	// maxRequests is how many questions are asked at once; more wait for their turn.
	maxRequests = 32
)

// New makes a Service, whose questions end with ctx. trust has the certificates of both sides; nil stands for the system's
// authorities. Nobody is asked yet.
func New(ctx context.Context, cfg Config, trust *tls.Config, logger *slog.Logger) (*Service, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	s := &Service{until: ctx, cfg: cfg, post: strings.EqualFold(cfg.Method, "post"), logger: logger, now: time.Now}
	s.memory.keep = cfg.Remember
	rand.Read(s.salt[:])
	s.client = &http.Client{
		// No proxy of the environment's: passwords go to the service and nowhere else, and no redirect takes them along.
		Transport: &http.Transport{
			TLSClientConfig: trust, MaxConnsPerHost: maxRequests, MaxIdleConnsPerHost: maxRequests, IdleConnTimeout: 10 * time.Second,
			MaxResponseHeaderBytes: 64 << 10, ForceAttemptHTTP2: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return s, nil
}

// Authenticate implements [access.Backend].
func (s *Service) Authenticate(with access.Credentials) (access.Login, error) {
	if with.Bearer {
		return access.Login{}, access.ErrIsToken
	}
	a, err := s.ask(s.cfg.UserURL, aboutUser(with))
	switch {
	case err != nil:
		return access.Login{}, err
	case !a.allowed && a.reason != "":
		return access.Login{}, fmt.Errorf("denied by the service: %.200q", a.reason)
	case !a.allowed:
		return access.Login{}, errors.New("denied by the service")
	}
	u := &user{service: s, name: with.Name, ip: with.Peer, tags: strings.Join(a.tags, " "), since: s.now()}
	return access.Login{User: access.User{Name: with.Name, Tags: a.tags}, Authority: u}, nil
}

// ask returns what is remembered, or asks the service.
func (s *Service) ask(address, question string) (answer, error) {
	k := key(sha256.Sum256(slices.Concat(s.salt[:], []byte(address), []byte{'?'}, []byte(question))))
	if a, ok := s.memory.find(k, s.now()); ok {
		return a, nil
	}
	asked := s.now()
	a, err := s.request(address, question)
	if err == nil && a.allowed {
		s.memory.add(k, a, asked)
	}
	return a, err
}

// request asks the service. Errors name it, but never the question, which may have a password.
func (s *Service) request(address, question string) (answer, error) {
	ctx, cancel := context.WithTimeout(s.until, s.cfg.Timeout)
	defer cancel()
	request, err := s.newRequest(ctx, address, question)
	if err != nil {
		return answer{}, errors.New("the address of the service is not a URL")
	}
	response, err := s.client.Do(request)
	if err != nil {
		return answer{}, s.failed(address, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	switch {
	case err != nil:
		return answer{}, s.failed(address, err)
	case response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated:
		return answer{}, fmt.Errorf("%s answers with status %d, not 200", place(address), response.StatusCode)
	case len(body) > maxAnswer:
		return answer{}, fmt.Errorf("%s answers more than %d KiB", place(address), maxAnswer>>10)
	}
	a, ok := read(string(body))
	if !ok {
		return answer{}, fmt.Errorf("%s answers neither allow nor deny, but %.40q", place(address), body)
	}
	return a, nil
}

func (s *Service) newRequest(ctx context.Context, address, question string) (*http.Request, error) {
	if !s.post {
		separator := "?"
		if strings.Contains(address, "?") {
			separator = "&"
		}
		return http.NewRequestWithContext(ctx, http.MethodGet, address+separator+question, nil)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(question))
	if err == nil {
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		request.Header["Idempotency-Key"] = nil // not sent; says that it may be asked again if an idle connection was closed
	}
	return request, err
}

// failed tells why there is no answer. The error of the client has the whole address in it, with the password.
func (s *Service) failed(address string, err error) error {
	if s.until.Err() != nil {
		return fmt.Errorf("%s has not answered before the broker ended", place(address))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s does not answer within %v", place(address), s.cfg.Timeout)
	}
	if outer, ok := errors.AsType[*url.Error](err); ok {
		err = outer.Err
	}
	return fmt.Errorf("%s: %w", place(address), err)
}

// place is an address without what may be secret in it.
func place(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "the service"
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}
