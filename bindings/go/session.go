package atoll

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
)

// Session gives read-your-writes and monotonic reads at any level and gateway. Keep one per user or
// task: its requests take turns, because two tokens cannot be merged here. The zero value is a new session.
type Session struct {
	token atomic.Value
	setUp sync.Once
	turn  chan struct{}
}

// ResumeSession continues the session that returned token. An empty token starts a new one.
func ResumeSession(token string) *Session {
	session := new(Session)
	session.token.Store(token)
	return session
}

// Token returns what the session has seen, for [ResumeSession] in another process.
func (s *Session) Token() string {
	token, _ := s.token.Load().(string)
	return cmp.Or(token, "new")
}

// inSession calls send with the token, which is empty without a session, and stores the one that it returns.
func (s scope) inSession(ctx context.Context, send func(ctx context.Context, token string) (string, error)) error {
	session := s.session
	if session == nil {
		_, err := send(ctx, "")
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	session.setUp.Do(func() { session.turn = make(chan struct{}, 1) })
	select {
	case session.turn <- struct{}{}:
		defer func() { <-session.turn }()
	case <-ctx.Done():
		return interrupted(ctx, nil)
	}
	token, err := send(ctx, session.Token())
	if token != "" {
		session.token.Store(token)
	}
	return err
}
