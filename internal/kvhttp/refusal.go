package kvhttp

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/kv/kvclient"
	"github.com/paxbench/paxbench/wire"
)

// A refusal is an error response.
type refusal struct {
	status  int
	Code    string `json:"code"`
	Message string `json:"error"`
}

func (r *refusal) Error() string { return r.Message }

func invalid(format string, args ...any) error {
	return &refusal{http.StatusBadRequest, "invalid", fmt.Sprintf(format, args...)}
}

func refusalOf(err error) *refusal {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r
	}
	switch {
	case errors.Is(err, kvclient.ErrNotFound):
		return &refusal{http.StatusNotFound, "not_found", err.Error()}
	case errors.Is(err, kvclient.ErrMismatch):
		return &refusal{http.StatusConflict, "mismatch", err.Error()}
	case errors.Is(err, kvclient.ErrReused):
		return &refusal{http.StatusUnprocessableEntity, "reused", err.Error()}
	case errors.Is(err, kvclient.ErrQuota):
		return &refusal{http.StatusInsufficientStorage, "quota", err.Error()}
	case errors.Is(err, kvclient.ErrKey):
		return &refusal{http.StatusBadRequest, "invalid", err.Error()}
	case errors.Is(err, engine.ErrTooLarge):
		return &refusal{http.StatusRequestEntityTooLarge, "too_large",
			fmt.Sprintf("the key and the value must fit in a command of %d bytes", wire.CommandBytesMax)}
	case errors.Is(err, engine.ErrUnknown):
		return &refusal{http.StatusGatewayTimeout, "unknown",
			"the write may or may not have been executed; it is safe to repeat only with an Idempotency-Key: " + err.Error()}
	}
	return &refusal{http.StatusServiceUnavailable, "unavailable", "not executed; try again, or at another node: " + err.Error()}
}
