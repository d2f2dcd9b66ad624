// Loads each document at each width, and writes a JSON list of its layout faults into the element "faults".
// The test defines the variables "documents" and "widths".
"use strict";
const slack = 1; // pixels
const fontMin = 10; // pixels on the screen

function quote(e) { return JSON.stringify(e.textContent.trim().slice(0, 50)); }

function checkBoxes(doc, fault) {
  for (const e of doc.querySelectorAll("html, body, body *:not(svg, svg *)")) {
    if (e.clientWidth > 0 && e.scrollWidth > e.clientWidth + slack) {
      fault(`<${e.localName} class="${e.className}"> overflows by ${e.scrollWidth - e.clientWidth} px: ${quote(e)}`);
    }
    if (e.scrollHeight > e.clientHeight + slack && doc.defaultView.getComputedStyle(e).overflowY !== "visible") {
      fault(`<${e.localName} class="${e.className}"> is cut off at the bottom: ${quote(e)}`);
    }
  }
}

function checkChart(svg, fault) {
  const frame = svg.getBoundingClientRect(), scale = frame.width / svg.viewBox.baseVal.width, labels = [];
  for (const e of svg.querySelectorAll("text, rect, circle, line, path")) {
    const r = e.getBoundingClientRect();
    if (r.width + r.height === 0) { continue; }
    if (r.left < frame.left - slack || r.right > frame.right + slack ||
        r.top < frame.top - slack || r.bottom > frame.bottom + slack) {
      fault(`<${e.localName}> ${quote(e)} is cut off`);
    }
    if (e.localName !== "text") { continue; }
    const size = scale * parseFloat(svg.ownerDocument.defaultView.getComputedStyle(e).fontSize);
    if (size < fontMin) { fault(`${quote(e)} is too small: ${size.toFixed(1)} px`); }
    // A label's box includes some empty space above and below the letters.
    const box = { e, left: r.left, right: r.right, top: r.top + size / 8, bottom: r.bottom - size / 8 };
    for (const o of labels) {
      if (box.left < o.right && o.left < box.right && box.top < o.bottom && o.top < box.bottom) {
        fault(`${quote(e)} collides with ${quote(o.e)}`);
      }
    }
    labels.push(box);
  }
}

const results = {};
for (const [name, text] of Object.entries(documents)) {
  const frame = document.body.appendChild(document.createElement("iframe"));
  frame.style.cssText = `border:0;height:800px;width:${widths[0]}px`;
  const doc = frame.contentDocument, faults = [];
  doc.write(text);
  doc.close();
  doc.querySelectorAll("details").forEach(e => { e.open = true; });
  for (const width of widths) {
    const fault = what => faults.push(`at ${width} px: ${what}`);
    frame.style.width = width + "px";
    if (frame.contentWindow.innerWidth !== width || !doc.querySelector("h1, svg")) { fault("it was not rendered"); }
    frame.contentWindow.dispatchEvent(new Event("resize"));
    checkBoxes(doc, fault);
    doc.querySelectorAll("svg").forEach(svg => checkChart(svg, fault));
  }
  results[name] = faults;
  frame.remove();
}
document.getElementById("faults").textContent = JSON.stringify(results);
