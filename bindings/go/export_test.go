package atoll

import "time"

// NewHasty is [New] for a client that probes its preferred gateways almost without a pause.
func NewHasty(config Config) (*Client, error) {
	client, err := New(config)
	if err == nil {
		client.recheckPause = time.Millisecond
	}
	return client, err
}
