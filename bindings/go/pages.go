package atoll

// Scans and change feeds.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"time"
)

const (
	defaultPageSize = 1000
	// How long a feed's poll waits for a change, and so how long a frozen gateway goes unnoticed.
	pollTime = 5 * time.Second
)

// Scan selects keys. They are sorted only within a group.
type Scan struct {
	Prefix string
	// From is the lower bound (inclusive), and To the upper bound (exclusive).
	From, To string
	// Reverse selects descending order. The prefix must lie within one group.
	Reverse  bool
	KeysOnly bool
	// Limit is the most keys in all, or 0 for no limit.
	Limit int
	// PageSize is the most keys in one request. The default is 1,000.
	PageSize int
	// Cursor continues after the page that had it. The selection must be the same.
	Cursor  string
	Segment *Segment
}

// Feed selects the changes of one key, of a prefix, or of all keys.
type Feed struct {
	Key, Prefix string
	// FromStart begins with all existing keys. It is ignored with a cursor.
	FromStart bool
	// PageSize is the most keys in one request. The default is 1,000.
	PageSize int
	// Cursor continues after the page that had it. The selection and level must be the same.
	Cursor  string
	Segment *Segment
}

// Segment is one of several equal parts of the keys, numbered from 0.
type Segment struct {
	Index int `json:"index"`
	Of    int `json:"of"`
}

// Page is a page of a scan, query or feed.
type Page[T any] struct {
	// Entries may be empty although more pages follow.
	Entries []Entry[T]
	// Cursor is empty on the last page of a scan or query.
	Cursor string
	// Mark is set if the page completes a pass of a feed.
	Mark *Mark
}

// Mark says that a feed covers the writes that these datacenters acknowledged before Time.
type Mark struct {
	Time        time.Time
	Datacenters []string
}

type feedRequest struct {
	Key         []byte   `json:"key_base64,omitempty"`
	Prefix      []byte   `json:"prefix_base64,omitempty"`
	FromStart   bool     `json:"from_start"`
	Cursor      string   `json:"cursor,omitempty"`
	Segment     *Segment `json:"segment,omitempty"`
	WaitSeconds float64  `json:"wait_seconds"`
}

type pageResponse struct {
	Items, States []response
	Cursor        string
	Mark          *Mark
}

// Scan iterates over keys. It ends after the first error.
func (k Keyspace[T]) Scan(ctx context.Context, scan Scan) iter.Seq2[Entry[T], error] {
	return entries(scan.Limit, scan.Cursor, func(limit int, cursor string) (Page[T], error) {
		rest := scan
		rest.Limit, rest.Cursor = limit, cursor
		return k.ScanPage(ctx, rest)
	})
}

// ScanPage returns one page of a scan, with the cursor of the next.
func (k Keyspace[T]) ScanPage(ctx context.Context, scan Scan) (Page[T], error) {
	query := pageParams(scan)
	query["prefix"], query["from"], query["to"] = []string{scan.Prefix}, []string{scan.From}, []string{scan.To}
	setUnlessZero(query, "cursor", scan.Cursor)
	if scan.Segment != nil {
		query.Set("segment", fmt.Sprintf("%d/%d", scan.Segment.Index, scan.Segment.Of))
	}
	return k.page(ctx, request[pageResponse]{name: "scan", method: http.MethodGet, route: "scan", query: query, isSlow: true})
}

// Changes follows the change feed until the first error. After its first page, it waits out outages.
//
// Each entry replaces the earlier states of its key.
// To resume the feed later, save each page's cursor after processing its entries.
func (k Keyspace[T]) Changes(ctx context.Context, feed Feed) iter.Seq2[Page[T], error] {
	return func(yield func(Page[T], error) bool) {
		r := request[pageResponse]{name: "changes", method: http.MethodPost, route: "changes", query: url.Values{}, isSlow: true}
		r.feed = &feedRoute{refusing: map[*gateway]bool{}}
		setUnlessZero(r.query, "limit", feed.PageSize)
		// The first poll does not wait: until there is a cursor, a retry would skip changes.
		for cursor := feed.Cursor; ; r.wait = pollTime {
			var page Page[T]
			var err error
			body := feedRequest{[]byte(feed.Key), []byte(feed.Prefix), feed.FromStart, cursor, feed.Segment, r.wait.Seconds()}
			if r.body, err = json.Marshal(body); err == nil {
				page, err = k.page(ctx, r)
			}
			if failure, ok := errors.AsType[*Error](err); ok && r.wait > 0 && failure.RetryAfter > 0 {
				select {
				case <-time.After(failure.RetryAfter):
					continue
				case <-ctx.Done():
					err = interrupted(ctx, nil)
				}
			}
			if !yield(page, err) || err != nil {
				return
			}
			cursor = page.Cursor
		}
	}
}

// entries iterates over the pages of a scan or query. A limit of 0 means none.
func entries[T any](limit int, first string, read func(limit int, cursor string) (Page[T], error)) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		for left, cursor := limit, first; ; {
			page, err := read(left, cursor)
			if err != nil {
				yield(Entry[T]{}, err)
				return
			}
			for _, entry := range page.Entries {
				if !yield(entry, nil) || left == 1 {
					return
				}
				left = max(0, left-1)
			}
			if cursor = page.Cursor; cursor == "" {
				return
			}
		}
	}
}

// pageParams returns the parameters that scans and queries share.
func pageParams(scan Scan) url.Values {
	query := url.Values{"types": {"true"}}
	size := cmp.Or(scan.PageSize, defaultPageSize)
	setUnlessZero(query, "limit", min(size, cmp.Or(scan.Limit, size)))
	setUnlessZero(query, "reverse", scan.Reverse)
	setUnlessZero(query, "keys_only", scan.KeysOnly)
	return query
}

func (k Keyspace[T]) page(ctx context.Context, r request[pageResponse]) (Page[T], error) {
	r.decode = decodeJSON[pageResponse]
	page, err := r.send(ctx, k.scope)
	return Page[T]{convert(append(page.Items, page.States...), k.format.entry), page.Cursor, page.Mark}, err
}
