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
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Service is an [access.Backend] that asks an HTTP service. It is safe for concurrent use.
type Service struct {
	until  context.Context // cancels requests
	cfg    Config
	post   bool
	client *http.Client
	logger *slog.Logger
	salt   [16]byte
	cache  cache
	now    func() time.Time

	resumeAfter atomic.Int64 // Resume asks nothing before this time, in ns since 1970
}

const (
	// maxAnswer limits the size of a response. The longest useful one is a list of tags.
	maxAnswer = 16 << 10
	// maxRequests limits concurrent requests. Further ones wait.
	maxRequests = 32
)

// New returns a Service without contacting it. Requests are cancelled when ctx ends. trust holds the CAs and the client certificate; nil
// means the system's CAs.
func New(ctx context.Context, cfg Config, trust *tls.Config, logger *slog.Logger) (*Service, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	s := &Service{until: ctx, cfg: cfg, post: strings.EqualFold(cfg.Method, "post"), logger: logger, now: time.Now}
	s.cache.keep = cfg.Remember
	rand.Read(s.salt[:])
	s.client = &http.Client{
		// Ignore proxy settings and redirects, so that passwords go only to the service.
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
	a, err := s.ask(s.cfg.UserURL, userQuery(with))
	switch {
	case err != nil:
		return access.Login{}, err
	case !a.allowed && a.reason != "":
		return access.Login{}, fmt.Errorf("denied by the service: %.200q", a.reason)
	case !a.allowed:
		return access.Login{}, errors.New("denied by the service")
	}
	u := &user{service: s, name: with.Name, ip: with.Peer, clientID: with.ClientID, tags: strings.Join(a.tags, " "), since: s.now()}
	return access.Login{User: access.User{Name: with.Name, Tags: a.tags}, Authority: u}, nil
}

// ask returns a cached answer, or asks the service.
func (s *Service) ask(address, query string) (answer, error) {
	k := key(sha256.Sum256(slices.Concat(s.salt[:], []byte(address), []byte{'?'}, []byte(query))))
	if a, ok := s.cache.find(k, s.now()); ok {
		return a, nil
	}
	asked := s.now()
	a, err := s.request(address, query)
	if err == nil && a.allowed {
		s.cache.add(k, a, asked)
	}
	return a, err
}

// request asks the service. Errors name the service but never the query, which may contain a password.
func (s *Service) request(address, query string) (answer, error) {
	ctx, cancel := context.WithTimeout(s.until, s.cfg.Timeout)
	defer cancel()
	request, err := s.newRequest(ctx, address, query)
	if err != nil {
		return answer{}, errors.New("invalid service URL")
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
		return answer{}, fmt.Errorf("%s returned status %d", redact(address), response.StatusCode)
	case len(body) > maxAnswer:
		return answer{}, fmt.Errorf("%s returned more than %d KiB", redact(address), maxAnswer>>10)
	}
	a, ok := parseAnswer(string(body))
	if !ok {
		return answer{}, fmt.Errorf("%s returned neither allow nor deny: %.40q", redact(address), body)
	}
	return a, nil
}

func (s *Service) newRequest(ctx context.Context, address, query string) (*http.Request, error) {
	if !s.post {
		separator := "?"
		if strings.Contains(address, "?") {
			separator = "&"
		}
		return http.NewRequestWithContext(ctx, http.MethodGet, address+separator+query, nil)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(query))
	if err == nil {
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		request.Header["Idempotency-Key"] = nil // not sent; lets net/http retry if an idle connection was closed
	}
	return request, err
}

// failed describes a failed request. It unwraps the client's error, which contains the full URL and so the password.
func (s *Service) failed(address string, err error) error {
	if s.until.Err() != nil {
		return fmt.Errorf("%s had not responded when the broker stopped", redact(address))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s did not respond within %v", redact(address), s.cfg.Timeout)
	}
	if outer, ok := errors.AsType[*url.Error](err); ok {
		err = outer.Err
	}
	return fmt.Errorf("%s: %w", redact(address), err)
}

// redact returns a URL without its credentials and query.
func redact(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "the service"
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}
