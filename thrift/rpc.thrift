// What a client says to a node: the service of Apache IoTDB as of its first Raft cluster module. Names, ids, types and
// requiredness never change.

namespace java org.apache.iotdb.service.rpc.thrift
namespace py iotdb_service_rpc
namespace go iotdb_service_rpc
namespace js IotdbServiceRpc
namespace cpp iotdb.service.rpc
namespace perl IotdbServiceRpc
namespace haxe iotdb.service.rpc

/** The only version there is. */
enum TSProtocolVersion {
  IOTDB_SERVICE_PROTOCOL_V1 = 0,
}

struct TSStatusType {
  /** 200 is success */
  1: required i32 code
  2: required string message
}

struct TSStatus {
  1: required TSStatusType statusType
  2: optional list<string> infoMessages
  3: optional string sqlState
}

/** Rows by column: i64 times, the values that are there packed without gaps, and a bit for each row that has one. */
struct TSQueryDataSet {
  1: required binary time
  2: required list<binary> valueList
  3: required list<binary> bitmapList
}

/** Each column with its own times. */
struct TSQueryNonAlignDataSet {
  1: required list<binary> timeList
  2: required list<binary> valueList
}

struct TSExecuteStatementResp {
  1: required TSStatus status
  2: optional i64 queryId
  /** without the time; a name that is repeated has its values only once in a page */
  3: optional list<string> columns
  4: optional string operationType
  5: optional bool ignoreTimeStamp
  6: optional list<string> dataTypeList
  7: optional TSQueryDataSet queryDataSet
  8: optional TSQueryNonAlignDataSet nonAlignQueryDataSet
}

struct TSOpenSessionResp {
  1: required TSStatus status
  2: required TSProtocolVersion serverProtocolVersion = TSProtocolVersion.IOTDB_SERVICE_PROTOCOL_V1
  3: optional i64 sessionId
  4: optional map<string, string> configuration
}

struct TSOpenSessionReq {
  1: required TSProtocolVersion client_protocol = TSProtocolVersion.IOTDB_SERVICE_PROTOCOL_V1
  2: optional string username
  3: optional string password
  4: optional map<string, string> configuration
}

struct TSCloseSessionReq {
  1: required i64 sessionId
}

struct TSExecuteStatementReq {
  1: required i64 sessionId
  2: required string statement
  3: required i64 statementId
  4: optional i32 fetchSize
}

struct TSExecuteInsertRowInBatchResp {
  1: required i64 sessionId
  2: required list<TSStatus> statusList
}

struct TSExecuteBatchStatementResp {
  1: required TSStatus status
  2: optional list<i32> result
}

struct TSExecuteBatchStatementReq {
  1: required i64 sessionId
  2: required list<string> statements
}

struct TSGetOperationStatusReq {
  1: required i64 sessionId
  2: required i64 queryId
}

struct TSCancelOperationReq {
  1: required i64 sessionId
  2: required i64 queryId
}

struct TSCloseOperationReq {
  1: required i64 sessionId
  2: optional i64 queryId
  3: optional i64 statementId
}

struct TSFetchResultsReq {
  1: required i64 sessionId
  2: required string statement
  3: required i32 fetchSize
  4: required i64 queryId
  5: required bool isAlign
}

struct TSFetchResultsResp {
  1: required TSStatus status
  2: required bool hasResultSet
  3: required bool isAlign
  4: optional TSQueryDataSet queryDataSet
  5: optional TSQueryNonAlignDataSet nonAlignQueryDataSet
}

struct TSFetchMetadataResp {
  1: required TSStatus status
  2: optional string metadataInJson
  3: optional list<string> columnsList
  4: optional string dataType
}

struct TSFetchMetadataReq {
  1: required i64 sessionId
  2: required string type
  3: optional string columnPath
}

struct TSGetTimeZoneResp {
  1: required TSStatus status
  2: required string timeZone
}

struct TSSetTimeZoneReq {
  1: required i64 sessionId
  2: required string timeZone
}

/** One row; the values are text, converted by the type of their series. */
struct TSInsertReq {
  1: required i64 sessionId
  2: required string deviceId
  3: required list<string> measurements
  4: required list<string> values
  5: required i64 timestamp
}

/**
 * A tablet: `size` rows of one device, column by column, big-endian.
 * A string is an i32 length and its UTF-8 bytes, without quotes. No value may be missing.
 */
struct TSBatchInsertionReq {
  1: required i64 sessionId
  2: required string deviceId
  3: required list<string> measurements
  4: required binary values
  5: required binary timestamps
  /** ordinals of the data types */
  6: required list<i32> types
  7: required i32 size
}

struct TSInsertInBatchReq {
  1: required i64 sessionId
  2: required list<string> deviceIds
  3: required list<list<string>> measurementsList
  4: required list<list<string>> valuesList
  5: required list<i64> timestamps
}

struct TSDeleteDataReq {
  1: required i64 sessionId
  2: required list<string> paths
  3: required i64 timestamp
}

struct TSCreateTimeseriesReq {
  1: required i64 sessionId
  2: required string path
  /** 0 BOOLEAN, 1 INT32, 2 INT64, 3 FLOAT, 4 DOUBLE, 5 TEXT */
  3: required i32 dataType
  /** 0 is PLAIN, which suits every type */
  4: required i32 encoding
  /** 0 UNCOMPRESSED, 1 SNAPPY */
  5: required i32 compressor
}

struct ServerProperties {
  1: required string version
  2: required list<string> supportedTimeAggregationOperations
  3: required string timestampPrecision
}

/**
 * Served on the client port of every node. docs/internals/wire/client-2020.md has the details of each method.
 * Errors are in the status: 200 is success, 601 an unknown session, and 602 a missing privilege.
 * 701 says that the time is over, and that a write may still take effect. Timestamps count from 1970, in UTC.
 */
service TSIService {
  /**
   * Logs in, and returns the sessionId that the other methods need. client_protocol must be 0.
   * A wrong user or password gives 600, and the sessionId -1. The session belongs to this node.
   * If the cluster does not count in milliseconds, the response's configuration has `timestamp_precision`.
   * With the entry sql=current in the configuration of the request, statements are in the current dialect.
   */
  TSOpenSessionResp openSession(1: TSOpenSessionReq req)

  /** Ends a session and its queries. */
  TSStatus closeSession(1: TSCloseSessionReq req)

  /** Runs any statement of the 2020 dialect. The response has `columns` exactly if the statement was a query. */
  TSExecuteStatementResp executeStatement(1: TSExecuteStatementReq req)

  /**
   * Runs statements that are no queries, in order, and goes on after a failure.
   * `result` has -2 for each one that succeeded, and -3 for each one that failed. After a failure, the status is 400.
   */
  TSExecuteBatchStatementResp executeBatchStatement(1: TSExecuteBatchStatementReq req)

  /**
   * Opens a query, and returns its queryId, its columns and its first page. Another statement gives 400.
   * Set fetchSize, or the first page is empty. Then call fetchResults until hasResultSet is false.
   */
  TSExecuteStatementResp executeQueryStatement(1: TSExecuteStatementReq req)

  /** Runs a statement that is no query. A query gives 400. */
  TSExecuteStatementResp executeUpdateStatement(1: TSExecuteStatementReq req)

  /**
   * The next page of the query queryId, with up to fetchSize rows. `statement` is ignored.
   * hasResultSet is true for every page with rows. The call that finds no more rows closes the query.
   */
  TSFetchResultsResp fetchResults(1: TSFetchResultsReq req)

  /**
   * Describes series. `type` is one of these strings, and any other gives 303:
   *   METADATA_IN_JSON  metadataInJson has a heading, an empty line, and then the tree of all series
   *   COLUMN            dataType has the type of the series columnPath, such as DOUBLE
   *   ALL_COLUMNS       columnsList has the paths of the series at or below columnPath
   */
  TSFetchMetadataResp fetchMetadata(1: TSFetchMetadataReq req)

  /** Stops the query queryId of this session, also while another connection waits for its page. */
  TSStatus cancelOperation(1: TSCancelOperationReq req)

  /** Closes all queries of statementId if that is set, or else the query queryId. Unknown ids are no error. */
  TSStatus closeOperation(1: TSCloseOperationReq req)

  /**
   * The zone in which the session reads a date that has no offset.
   * A new session has the node's setting `time_zone`. Its default is +08:00, as in IoTDB 0.10, and not UTC.
   */
  TSGetTimeZoneResp getTimeZone(1: i64 sessionId)

  /** Sets the session's zone, such as UTC, +01:00 or Europe/Berlin. An unknown zone gives 403. */
  TSStatus setTimeZone(1: TSSetTimeZoneReq req)

  /** The version of this interface, and the unit of all timestamps: ms, us or ns. Needs no session. */
  ServerProperties getProperties()

  /** Creates a database, such as root.plant. It is no error if the database exists. */
  TSStatus setStorageGroup(1: i64 sessionId, 2: string storageGroup)

  /** Creates a series. One that exists gives 300. */
  TSStatus createTimeseries(1: TSCreateTimeseriesReq req)

  /** Deletes the series at or below these paths, with their points. `*` stands for one level. */
  TSStatus deleteTimeseries(1: i64 sessionId, 2: list<string> path)

  /** Deletes databases, with their series and points. */
  TSStatus deleteStorageGroups(1: i64 sessionId, 2: list<string> storageGroup)

  /**
   * Writes one row. The status 200 means that a majority has stored it. A point replaces one with the same timestamp.
   * Put a string in single or double quotes, as in SQL: send 'open' with its quotes. They are not stored.
   * With `sql=current`, double such a quote inside the string: 'it''s'.
   * With `enable_auto_create_schema`, a missing series is created, with the type that its first value suggests.
   */
  TSStatus insert(1: TSInsertReq req)

  /**
   * Writes many rows of one device. `result` has a status code for each row.
   * A type that is not that of its series refuses all rows. Rows that are older than the TTL get 305, and the call gets 500.
   */
  TSExecuteBatchStatementResp insertBatch(1: TSBatchInsertionReq req)

  /** Writes rows of any devices, each as `insert` does. statusList has a status for each row. */
  TSExecuteInsertRowInBatchResp insertRowInBatch(1: TSInsertInBatchReq req)

  /** Stores nothing. It measures the transport of insertBatch. */
  TSExecuteBatchStatementResp testInsertBatch(1: TSBatchInsertionReq req)

  /** Stores nothing. It measures the transport of insert. */
  TSStatus testInsertRow(1: TSInsertReq req)

  /** Stores nothing. It measures the transport of insertRowInBatch. */
  TSExecuteInsertRowInBatchResp testInsertRowInBatch(1: TSInsertInBatchReq req)

  /** Deletes the points up to and including `timestamp`, of the series at or below these paths. */
  TSStatus deleteData(1: TSDeleteDataReq req)

  /** A new id for the statementId of requests. One is enough for all statements of a session. */
  i64 requestStatementId(1: i64 sessionId)
}
