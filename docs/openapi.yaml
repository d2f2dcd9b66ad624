openapi: 3.1.0
info:
  title: The key-value store of paxbench
  version: "1"
  description: Served by `paxbench serve --kv-http`. kv-http.md explains it. Every path that allows GET also allows HEAD.
servers:
  - url: http://127.0.0.1:8001
paths:
  /v1/kv/{key}:
    parameters:
      - {name: key, in: path, required: true, description: Percent-encoded bytes., schema: {type: string, minLength: 1}}
    get:
      operationId: get
      summary: Read a key
      responses:
        "200":
          description: The key's value.
          content: {application/json: {schema: {$ref: "#/components/schemas/Entry"}}}
        default: {$ref: "#/components/responses/Error"}
    put:
      operationId: put
      summary: Set a key's value to the body
      parameters:
        - {name: old, in: query, description: Write only if this is the value., schema: {type: string}}
        - {name: absent, in: query, description: Write only if the key has no value., schema: {type: string, enum: ["", "true"]}}
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        content: {application/octet-stream: {}}
      responses:
        "200": {$ref: "#/components/responses/Written"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: delete
      summary: Remove a key's value
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200": {$ref: "#/components/responses/Written"}
        default: {$ref: "#/components/responses/Error"}
  /v1/scan:
    get:
      operationId: scan
      summary: List keys in order
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: from, in: query, description: The first key., schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 1000}}
      responses:
        "200":
          description: One page.
          content:
            application/json:
              schema:
                type: object
                required: [entries]
                properties:
                  entries: {type: array, items: {$ref: "#/components/schemas/Entry"}}
                  next: {type: string, description: The path and query of the next page. The last page has none.}
        default: {$ref: "#/components/responses/Error"}
  /v1/watch:
    get:
      operationId: watch
      summary: Stream keys, and then their changes
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
      responses:
        "200":
          description: One object per line. If the watch fails, the last line is an error.
          content:
            application/x-ndjson:
              schema:
                anyOf:
                  - $ref: "#/components/schemas/Entry"
                  - $ref: "#/components/schemas/Error"
        default: {$ref: "#/components/responses/Error"}
components:
  parameters:
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: A unique name for this write. A repetition is not executed again, and gets the first answer.
      schema: {type: string, minLength: 1}
  responses:
    Written:
      description: The write was executed.
      content:
        application/json:
          schema:
            type: object
            required: [version]
            properties:
              version: {type: integer, minimum: 0}
    Error:
      description: The request failed. Only after the code `unknown` may a write have been executed.
      headers:
        Retry-After: {description: Sent with status 503., schema: {type: integer}}
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
  schemas:
    Entry:
      type: object
      description: A key or value that is not valid UTF-8 is in the base64 field instead.
      required: [version]
      properties:
        key: {type: string}
        key_base64: {type: string, contentEncoding: base64}
        value: {type: string}
        value_base64: {type: string, contentEncoding: base64}
        version: {type: integer, minimum: 0}
        deleted: {type: boolean}
    Error:
      type: object
      required: [code, error]
      properties:
        code:
          type: string
          enum: [not_found, mismatch, invalid, too_large, timeout, forbidden, reused, quota, unavailable, unknown]
        error: {type: string}
