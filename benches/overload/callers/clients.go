package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
)

// An errorReply came from the gateway. After a refusal, the write is known not to have run.
type errorReply struct {
	text      string
	isRefusal bool
}

func (e *errorReply) Error() string { return e.text }

type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// newClient returns a function that writes value to a key. It calls opened for each connection attempt.
// TLS sessions are not resumed, as in most clients.
func newClient(address, ca, value string, isSimple bool, opened func()) (func(context.Context, string) error, error) {
	target, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	var config *tls.Config
	if target.Scheme == "https" || target.Scheme == "rediss" {
		config = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: target.Hostname()}
		if isSimple {
			config.CurvePreferences = []tls.CurveID{tls.X25519}
		}
		if pem, err := os.ReadFile(ca); err != nil || !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("cannot read a certificate from %q; name the cluster's ca.crt with -ca", ca)
		}
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		opened()
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	password, hasPassword := target.User.Password()
	p := &pool{address: target.Host, dial: dial, tls: config}
	switch target.Scheme {
	case "http", "https":
		target.User = nil
		if !isSimple {
			return httpClient(target.String(), password, value, config, dial), nil
		}
		p.read = readHTTP
		rest := fmt.Sprintf(" HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n%s", target.Host, password, len(value), value)
		return func(ctx context.Context, key string) error { return p.call(ctx, "PUT "+target.Path+key+rest) }, nil
	case "redis", "rediss":
		p.read = lineReader("+OK")
		if hasPassword {
			p.greeting = append(p.greeting, resp("AUTH", target.User.Username(), password))
		}
		if database := strings.TrimPrefix(target.Path, "/"); database != "" && database != "0" {
			p.greeting = append(p.greeting, resp("SELECT", database))
		}
		return func(ctx context.Context, key string) error { return p.call(ctx, resp("SET", key, value)) }, nil
	case "memcached":
		p.read = lineReader("STORED")
		return func(ctx context.Context, key string) error {
			return p.call(ctx, fmt.Sprintf("set %s 0 0 %d\r\n%s\r\n", key, len(value), value))
		}, nil
	}
	return nil, fmt.Errorf("unknown scheme %q in -url; see -help", target.Scheme)
}

// httpClient uses HTTP/1.1. Go's transport continues a connection attempt after its request has timed out.
func httpClient(prefix, password, value string, config *tls.Config, dial dialer) func(context.Context, string) error {
	transport := &http.Transport{DialContext: dial, TLSClientConfig: config, MaxIdleConnsPerHost: inFlightMax}
	client := &http.Client{Transport: transport}
	return func(ctx context.Context, key string) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodPut, prefix+key, strings.NewReader(value))
		if err != nil {
			return err
		}
		request.Header.Set("Authorization", "Bearer "+password)
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		return outcome(response)
	}
}

func readHTTP(replies *bufio.Reader) error {
	response, err := http.ReadResponse(replies, nil)
	if err != nil {
		return err
	}
	return outcome(response)
}

func outcome(response *http.Response) error {
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode == http.StatusNoContent {
		return err
	}
	isBusy := response.StatusCode == http.StatusTooManyRequests || response.StatusCode == http.StatusServiceUnavailable
	isRefusal := isBusy && !strings.Contains(string(body), `"may_have_applied":true`)
	return &errorReply{fmt.Sprintf("%d %s", response.StatusCode, body), isRefusal}
}

func resp(words ...string) string {
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	return text
}

// A pool reuses its newest connection first. A request that finds none waits only for the one that it opens.
type pool struct {
	address  string
	dial     dialer
	tls      *tls.Config
	greeting []string // commands that a new connection sends, each after the previous reply
	read     func(*bufio.Reader) error
	mutex    sync.Mutex
	idle     []*connection
}

type connection struct {
	net.Conn
	socket  net.Conn // Closing TLS itself could block.
	replies *bufio.Reader
}

// call keeps the connection if the request got a reply, even an error.
func (p *pool) call(ctx context.Context, request string) error {
	c, err := p.take(ctx)
	if err != nil {
		return err
	}
	err = p.exchange(ctx, c, request)
	if _, isReply := err.(*errorReply); err != nil && !isReply {
		c.socket.Close()
		return err
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.idle = append(p.idle, c)
	return err
}

func (p *pool) take(ctx context.Context) (*connection, error) {
	p.mutex.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		defer p.mutex.Unlock()
		c := p.idle[last]
		p.idle = p.idle[:last]
		return c, nil
	}
	p.mutex.Unlock()
	socket, err := p.dial(ctx, "tcp", p.address)
	if err != nil {
		return nil, err
	}
	c := &connection{Conn: socket, socket: socket}
	if p.tls != nil {
		c.Conn = tls.Client(socket, p.tls)
	}
	c.replies = bufio.NewReaderSize(c.Conn, 512)
	for _, command := range p.greeting {
		if err := p.exchange(ctx, c, command); err != nil {
			socket.Close()
			return nil, err
		}
	}
	return c, nil
}

func (p *pool) exchange(ctx context.Context, c *connection, request string) error {
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	if _, err := io.WriteString(c, request); err != nil {
		return err
	}
	return p.read(c.replies)
}

// lineReader is for protocols whose replies are single lines.
func lineReader(success string) func(*bufio.Reader) error {
	return func(replies *bufio.Reader) error {
		line, err := replies.ReadString('\n')
		if line = strings.TrimSpace(line); err != nil || line == success {
			return err
		}
		return &errorReply{line, strings.Contains(line, "TRYAGAIN") || strings.Contains(line, "NOTRUN") || strings.Contains(line, "max number of clients")}
	}
}
