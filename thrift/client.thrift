// What the official clients of Apache IoTDB 0.13 to 2.0 say to a node. They share struct names with rpc.thrift, whose
// interface is older, so this file stands alone. Both interfaces are served on the same ports: the first `openSession` of
// a connection tells them apart by its client_protocol.
//
// Fields of the table model and methods that no client library calls are left out; unknown fields are skipped.

namespace java org.apache.iotdb.service.rpc.thrift
namespace py iotdb_client_rpc
namespace go iotdb_client_rpc
namespace js IotdbClientRpc
namespace cpp iotdb.client.rpc
namespace perl IotdbClientRpc
namespace haxe iotdb.client.rpc

struct TEndPoint {
  1: required string ip
  2: required i32 port
}

/** The status of one part of a request. On the wire this is a TSStatus. */
struct TSSubStatus {
  1: required i32 code
  2: optional string message
  4: optional TEndPoint redirectNode
}

struct TSStatus {
  /** 200 is success */
  1: required i32 code
  2: optional string message
  3: optional list<TSSubStatus> subStatus
  /** the node that leads the device's group */
  4: optional TEndPoint redirectNode
  /** the call had no effect and may be repeated */
  5: optional bool needRetry
}

struct TSOpenSessionReq {
  /** 2 for all of these clients */
  1: required i32 client_protocol
  2: optional string zoneId
  3: optional string username
  4: optional string password
  /** version, sql_dialect, db */
  5: optional map<string, string> configuration
}

struct TSOpenSessionResp {
  1: required TSStatus status
  2: required i32 serverProtocolVersion
  3: optional i64 sessionId
  /** timestamp_precision */
  4: optional map<string, string> configuration
}

struct TSCloseSessionReq {
  1: required i64 sessionId
}

struct TSGetTimeZoneResp {
  1: required TSStatus status
  2: required string timeZone
}

struct TSSetTimeZoneReq {
  1: required i64 sessionId
  2: required string timeZone
}

struct ServerProperties {
  1: required string version
  2: required list<string> supportedTimeAggregationOperations
  3: required string timestampPrecision
  4: optional i32 maxConcurrentClientNum
}

// ---- schema. Types, encodings and compressors are ordinals.

struct TSCreateTimeseriesReq {
  1: required i64 sessionId
  2: required string path
  3: required i32 dataType
  4: required i32 encoding
  5: required i32 compressor
  6: optional map<string, string> props
  7: optional map<string, string> tags
  8: optional map<string, string> attributes
  9: optional string measurementAlias
}

struct TSCreateMultiTimeseriesReq {
  1: required i64 sessionId
  2: required list<string> paths
  3: required list<i32> dataTypes
  4: required list<i32> encodings
  5: required list<i32> compressors
  6: optional list<map<string, string>> propsList
  7: optional list<map<string, string>> tagsList
  8: optional list<map<string, string>> attributesList
  9: optional list<string> measurementAliasList
}

struct TSCreateAlignedTimeseriesReq {
  1: required i64 sessionId
  2: required string prefixPath
  3: required list<string> measurements
  4: required list<i32> dataTypes
  5: required list<i32> encodings
  6: required list<i32> compressors
  7: optional list<string> measurementAlias
  8: optional list<map<string, string>> tagsList
  9: optional list<map<string, string>> attributesList
}

/** The beginning of every request about schema templates, which are refused. */
struct TSTemplateReq {
  1: required i64 sessionId
}

struct TSQueryTemplateResp {
  1: required TSStatus status
  2: required i32 queryType
}

// ---- data

struct TSDeleteDataReq {
  1: required i64 sessionId
  2: required list<string> paths
  3: required i64 startTime
  4: required i64 endTime
}

/** One row. `values` has a type byte and a value for each measurement. */
struct TSInsertRecordReq {
  1: required i64 sessionId
  2: required string prefixPath
  3: required list<string> measurements
  4: required binary values
  5: required i64 timestamp
  6: optional bool isAligned
  7: optional bool isWriteToTable
  8: optional list<i8> columnCategoryies
}

struct TSInsertRecordsReq {
  1: required i64 sessionId
  2: required list<string> prefixPaths
  3: required list<list<string>> measurementsList
  4: required list<binary> valuesList
  5: required list<i64> timestamps
  6: optional bool isAligned
}

struct TSInsertRecordsOfOneDeviceReq {
  1: required i64 sessionId
  2: required string prefixPath
  3: required list<list<string>> measurementsList
  4: required list<binary> valuesList
  5: required list<i64> timestamps
  6: optional bool isAligned
}

/** One row whose values are texts without quotes. */
struct TSInsertStringRecordReq {
  1: required i64 sessionId
  2: required string prefixPath
  3: required list<string> measurements
  4: required list<string> values
  5: required i64 timestamp
  6: optional bool isAligned
  7: optional i64 timeout
}

struct TSInsertStringRecordsReq {
  1: required i64 sessionId
  2: required list<string> prefixPaths
  3: required list<list<string>> measurementsList
  4: required list<list<string>> valuesList
  5: required list<i64> timestamps
  6: optional bool isAligned
}

struct TSInsertStringRecordsOfOneDeviceReq {
  1: required i64 sessionId
  2: required string prefixPath
  3: required list<list<string>> measurementsList
  4: required list<list<string>> valuesList
  5: required list<i64> timestamps
  6: optional bool isAligned
}

/** `size` rows of one device, column by column, big-endian. Where a cell is empty, flags and bitmaps follow the values. */
struct TSInsertTabletReq {
  1: required i64 sessionId
  2: required string prefixPath
  3: required list<string> measurements
  4: required binary values
  5: required binary timestamps
  6: required list<i32> types
  7: required i32 size
  8: optional bool isAligned
  9: optional bool writeToTable
  10: optional list<i8> columnCategories
  /** times and values are encoded */
  11: optional bool isCompressed
  /** of the times, then of each column */
  12: optional list<i8> encodingTypes
  13: optional i8 compressType
}

struct TSInsertTabletsReq {
  1: required i64 sessionId
  2: required list<string> prefixPaths
  3: required list<list<string>> measurementsList
  4: required list<binary> valuesList
  5: required list<binary> timestampsList
  6: required list<list<i32>> typesList
  7: required list<i32> sizeList
  8: optional bool isAligned
}

// ---- queries. Methods whose names end in V2 answer with `queryResult`, the others with `queryDataSet`.

struct TSQueryDataSet {
  1: required binary time
  2: required list<binary> valueList
  3: required list<binary> bitmapList
}

struct TSExecuteStatementReq {
  1: required i64 sessionId
  2: required string statement
  3: required i64 statementId
  4: optional i32 fetchSize
  5: optional i64 timeout
  6: optional bool enableRedirectQuery
  7: optional bool jdbcQuery
}

struct TSExecuteBatchStatementReq {
  1: required i64 sessionId
  2: required list<string> statements
}

/** Points of series from startTime up to, but not at, endTime. */
struct TSRawDataQueryReq {
  1: required i64 sessionId
  2: required list<string> paths
  3: optional i32 fetchSize
  4: required i64 startTime
  5: required i64 endTime
  6: required i64 statementId
  7: optional bool enableRedirectQuery
  8: optional bool jdbcQuery
  9: optional i64 timeout
  10: optional bool legalPathNodes
}

/** The newest point of each series, if its time is `time` or later. */
struct TSLastDataQueryReq {
  1: required i64 sessionId
  2: required list<string> paths
  3: optional i32 fetchSize
  4: required i64 time
  5: required i64 statementId
  6: optional bool enableRedirectQuery
  7: optional bool jdbcQuery
  8: optional i64 timeout
  9: optional bool legalPathNodes
}

/** The newest points of one device. */
struct TSFastLastDataQueryForOnePrefixPathReq {
  1: required i64 sessionId
  2: required list<string> prefixes
  3: optional i32 fetchSize
  4: required i64 statementId
  5: optional bool enableRedirectQuery
  6: optional bool jdbcQuery
  7: optional i64 timeout
}

struct TSFastLastDataQueryForOneDeviceReq {
  1: required i64 sessionId
  2: required string db
  3: required string deviceId
  4: required list<string> sensors
  5: optional i32 fetchSize
  6: required i64 statementId
  7: optional bool enableRedirectQuery
  8: optional bool jdbcQuery
  9: optional i64 timeout
  10: optional bool legalPathNodes
}

/** Aggregations of whole series, or of windows of length `interval`; `aggregations` are ordinals, one for each path. */
struct TSAggregationQueryReq {
  1: required i64 sessionId
  2: required i64 statementId
  3: required list<string> paths
  4: required list<i32> aggregations
  5: optional i64 startTime
  6: optional i64 endTime
  7: optional i64 interval
  8: optional i64 slidingStep
  9: optional i32 fetchSize
  10: optional i64 timeout
  11: optional bool legalPathNodes
}

struct TSExecuteStatementResp {
  1: required TSStatus status
  2: optional i64 queryId
  3: optional list<string> columns
  4: optional string operationType
  5: optional bool ignoreTimeStamp
  6: optional list<string> dataTypeList
  7: optional TSQueryDataSet queryDataSet
  9: optional map<string, i32> columnNameIndexMap
  13: optional list<binary> queryResult
  14: optional bool moreData
  17: optional list<i32> columnIndex2TsBlockColumnIndexList
}

struct TSFetchResultsReq {
  1: required i64 sessionId
  2: required string statement
  3: required i32 fetchSize
  4: required i64 queryId
  5: required bool isAlign
  6: optional i64 timeout
  7: optional i64 statementId
}

struct TSFetchResultsResp {
  1: required TSStatus status
  2: required bool hasResultSet
  3: required bool isAlign
  4: optional TSQueryDataSet queryDataSet
  6: optional list<binary> queryResult
  7: optional bool moreData
}

struct TSCloseOperationReq {
  1: required i64 sessionId
  2: optional i64 queryId
  3: optional i64 statementId
}

struct TSCancelOperationReq {
  1: required i64 sessionId
  2: required i64 queryId
}

/** Served on the client port and on rpc_port. */
service IClientRPCService {
  TSOpenSessionResp openSession(1: TSOpenSessionReq req)
  TSStatus closeSession(1: TSCloseSessionReq req)
  i64 requestStatementId(1: i64 sessionId)
  TSGetTimeZoneResp getTimeZone(1: i64 sessionId)
  TSStatus setTimeZone(1: TSSetTimeZoneReq req)
  ServerProperties getProperties()
  TSStatus testConnectionEmptyRPC()

  TSStatus setStorageGroup(1: i64 sessionId, 2: string storageGroup)
  TSStatus deleteStorageGroups(1: i64 sessionId, 2: list<string> storageGroup)
  TSStatus createTimeseries(1: TSCreateTimeseriesReq req)
  TSStatus createMultiTimeseries(1: TSCreateMultiTimeseriesReq req)
  TSStatus createAlignedTimeseries(1: TSCreateAlignedTimeseriesReq req)
  TSStatus deleteTimeseries(1: i64 sessionId, 2: list<string> path)

  TSStatus insertRecord(1: TSInsertRecordReq req)
  TSStatus insertRecords(1: TSInsertRecordsReq req)
  TSStatus insertRecordsOfOneDevice(1: TSInsertRecordsOfOneDeviceReq req)
  TSStatus insertStringRecord(1: TSInsertStringRecordReq req)
  TSStatus insertStringRecords(1: TSInsertStringRecordsReq req)
  TSStatus insertStringRecordsOfOneDevice(1: TSInsertStringRecordsOfOneDeviceReq req)
  TSStatus insertTablet(1: TSInsertTabletReq req)
  TSStatus insertTablets(1: TSInsertTabletsReq req)
  TSStatus deleteData(1: TSDeleteDataReq req)

  /** These store nothing: they measure the way here. */
  TSStatus testInsertRecord(1: TSInsertRecordReq req)
  TSStatus testInsertRecords(1: TSInsertRecordsReq req)
  TSStatus testInsertRecordsOfOneDevice(1: TSInsertRecordsOfOneDeviceReq req)
  TSStatus testInsertStringRecord(1: TSInsertStringRecordReq req)
  TSStatus testInsertStringRecords(1: TSInsertStringRecordsReq req)
  TSStatus testInsertTablet(1: TSInsertTabletReq req)
  TSStatus testInsertTablets(1: TSInsertTabletsReq req)

  TSExecuteStatementResp executeStatement(1: TSExecuteStatementReq req)
  TSExecuteStatementResp executeStatementV2(1: TSExecuteStatementReq req)
  TSExecuteStatementResp executeQueryStatement(1: TSExecuteStatementReq req)
  TSExecuteStatementResp executeQueryStatementV2(1: TSExecuteStatementReq req)
  TSExecuteStatementResp executeUpdateStatement(1: TSExecuteStatementReq req)
  TSExecuteStatementResp executeUpdateStatementV2(1: TSExecuteStatementReq req)
  TSStatus executeBatchStatement(1: TSExecuteBatchStatementReq req)
  TSExecuteStatementResp executeRawDataQuery(1: TSRawDataQueryReq req)
  TSExecuteStatementResp executeRawDataQueryV2(1: TSRawDataQueryReq req)
  TSExecuteStatementResp executeLastDataQuery(1: TSLastDataQueryReq req)
  TSExecuteStatementResp executeLastDataQueryV2(1: TSLastDataQueryReq req)
  TSExecuteStatementResp executeFastLastDataQueryForOnePrefixPath(1: TSFastLastDataQueryForOnePrefixPathReq req)
  TSExecuteStatementResp executeFastLastDataQueryForOneDeviceV2(1: TSFastLastDataQueryForOneDeviceReq req)
  TSExecuteStatementResp executeAggregationQuery(1: TSAggregationQueryReq req)
  TSExecuteStatementResp executeAggregationQueryV2(1: TSAggregationQueryReq req)
  TSFetchResultsResp fetchResults(1: TSFetchResultsReq req)
  TSFetchResultsResp fetchResultsV2(1: TSFetchResultsReq req)
  TSStatus closeOperation(1: TSCloseOperationReq req)
  TSStatus cancelOperation(1: TSCancelOperationReq req)

  /** Schema templates are not supported. */
  TSStatus createSchemaTemplate(1: TSTemplateReq req)
  TSStatus appendSchemaTemplate(1: TSTemplateReq req)
  TSStatus pruneSchemaTemplate(1: TSTemplateReq req)
  TSStatus setSchemaTemplate(1: TSTemplateReq req)
  TSStatus unsetSchemaTemplate(1: TSTemplateReq req)
  TSStatus dropSchemaTemplate(1: TSTemplateReq req)
  TSStatus createTimeseriesUsingSchemaTemplate(1: TSTemplateReq req)
  TSQueryTemplateResp querySchemaTemplate(1: TSTemplateReq req)
}
