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
        - $ref: "#/components/parameters/Version"
        - {name: ttl, in: query, description: "Delete the key after this time, such as 10s.", schema: {type: string}}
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
        - $ref: "#/components/parameters/Version"
        - {name: prefix, in: query, description: Delete every key that starts with the key., schema: {type: string, enum: ["", "true"]}}
        - $ref: "#/components/parameters/IdempotencyKey"
      responses:
        "200":
          description: The key's new version, or the number of keys for a prefix.
          content:
            application/json:
              schema:
                type: object
                properties:
                  version: {type: integer, minimum: 0}
                  deleted_keys: {type: integer, minimum: 0}
        default: {$ref: "#/components/responses/Error"}
  /v1/txn:
    post:
      operationId: txn
      summary: Execute "then" if every condition holds, and "else" otherwise
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                if: {type: array, maxItems: 64, items: {$ref: "#/components/schemas/Condition"}}
                then: {type: array, maxItems: 64, items: {$ref: "#/components/schemas/Operation"}}
                else: {type: array, maxItems: 64, items: {$ref: "#/components/schemas/Operation"}}
      responses:
        "200":
          description: One of the branches was executed.
          content:
            application/json:
              schema:
                type: object
                required: [succeeded, results]
                properties:
                  succeeded: {type: boolean}
                  results: {type: array, items: {$ref: "#/components/schemas/Entry"}}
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
        - name: position
          in: query
          description: Adds lines with positions. Unless it is empty, the watch resumes from there. A position never falls inside a transaction.
          schema: {type: string}
      responses:
        "200":
          description: One object per line. If the watch fails, the last line is an error.
          content:
            application/x-ndjson:
              schema:
                anyOf:
                  - $ref: "#/components/schemas/Entry"
                  - {type: object, required: [position], properties: {position: {type: string}}}
                  - $ref: "#/components/schemas/Error"
        default: {$ref: "#/components/responses/Error"}
components:
  parameters:
    Version: {name: version, in: query, description: Write only if the key has this version., schema: {type: integer, minimum: 0}}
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
        deleted: {type: boolean, description: Only in a watch.}
        code: {type: string, enum: [not_found, too_large], description: Why an operation of a transaction has no value.}
    Condition:
      type: object
      description: A key, and one of version, value and exists.
      properties:
        key: {type: string}
        key_base64: {type: string, contentEncoding: base64}
        version: {type: integer, minimum: 0}
        value: {type: string}
        value_base64: {type: string, contentEncoding: base64}
        exists: {type: boolean}
    Operation:
      type: object
      required: [op]
      properties:
        op: {type: string, enum: [get, put, delete]}
        key: {type: string}
        key_base64: {type: string, contentEncoding: base64}
        value: {type: string}
        value_base64: {type: string, contentEncoding: base64}
        ttl: {type: string}
    Error:
      type: object
      required: [code, error]
      properties:
        code:
          type: string
          enum: [not_found, mismatch, invalid, too_large, timeout, forbidden, reused, quota, gone, too_slow, not_upgraded,
            unavailable, unknown]
        error: {type: string}
        version: {type: integer, minimum: 0, description: The key's version after not_found and mismatch.}
