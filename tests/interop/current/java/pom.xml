<?xml version="1.0" encoding="UTF-8"?>
<!-- One of the official Java clients: the test says which by -Dgroup, -Dartifact and -Drelease. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>iotdb-cluster</groupId>
  <artifactId>interop</artifactId>
  <version>1</version>
  <properties>
    <group>org.apache.iotdb</group>
    <artifact>iotdb-session</artifact>
    <release>2.0.5</release>
  </properties>
  <dependencies>
    <dependency>
      <groupId>${group}</groupId>
      <artifactId>${artifact}</artifactId>
      <version>${release}</version>
    </dependency>
  </dependencies>
</project>
